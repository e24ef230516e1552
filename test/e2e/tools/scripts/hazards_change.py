"""The rows of hazards.py for the commands that change many keys."""
from change_job import Job
from harness import expect

WANTED = {"added": "new", "changed": "new", "same": "old"}
STORED = {"changed": "old", "extra": "old", "same": "old"}


def no_hazard(folder, column):
    """For every command that ends by itself and changes something."""
    job = Job(folder, column, WANTED, STORED)
    done = job.run()
    expect(job.result(), job.goal(), done.stderr)
    return done


HAZARDS = (no_hazard,)
