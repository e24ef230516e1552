"""The time of a story: it counts the supervisor's naps, so it slows down on a busy machine."""
import time

NAP_S = 0.1


class Clock:
    def __init__(self):
        self.now = 0.0

    def tick(self):
        time.sleep(NAP_S)
        self.now += NAP_S

    def wait(self, condition, limit_s, pause_s=NAP_S):
        """Returns the first true result of `condition`, or its last one after the limit."""
        end = self.now + limit_s
        while not (result := condition()) and self.now < end:
            time.sleep(pause_s)
        return result

    def let_pass(self, duration_s):
        self.wait(lambda: False, duration_s)
