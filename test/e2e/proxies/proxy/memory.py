"""The proxy's memory limit, against clients that ask for much and read nothing."""
import h2
from harness import SANITIZED, expect, expect_in, until
from proxied import CLIENTS, Proxy, Watch, client, member, metric, pairs, setup
from raw import KV, message

MIB = 1 << 20
EVERYTHING = message((1, "k"), (2, "l"))
HELD = "etcd_grpc_proxy_held_bytes"


def filled(folder, value_bytes, *flags):
    m, proxy, _, through = setup(folder, *flags)
    m.ctl("import", "--null", "--batch=1",
          input="".join(f"k{i:02}\0{chr(97 + i) * value_bytes}\0" for i in range(20)))
    return m, proxy, through


def ask_without_reading(proxy, count):
    for _ in range(count):
        CLIENTS.enter_context(h2.ask(proxy, "KV/RangeStream", EVERYTHING))


def expect_peak_below(proxy, mib):
    if not SANITIZED:  # the memory of sanitizers would count
        expect(proxy.memory_mib() < mib, True, f"{proxy.memory_mib()} MiB")


def unread_streams_are_counted_and_cancelled(folder):
    m, proxy, through = filled(folder, MIB // 10, "--memory-limit=64MiB")
    ask_without_reading(proxy, 80)
    proxy.wait_for("memory use is near the limit")
    until(lambda: through.put("a", "1").status == (0, ""), "relief")
    expect_peak_below(proxy, 64 + 16)  # the program itself is not counted
    until(lambda: through.call(KV + "RangeStream", EVERYTHING).status == (0, ""), "a stream")
    expect(through.call(KV + "RangeStream", EVERYTHING).messages
           == client(m).call(KV + "RangeStream", EVERYTHING).messages, True, "the same chunks")


def a_response_beyond_the_limit_fails_alone(folder):
    _, proxy, through = filled(folder, MIB, "--memory-limit=64MiB", "--namespace=k")
    expect(through.range("0", "9").status,
           (8, "grpc-proxy: the memory limit is reached; try again later, or raise --memory-limit"))
    expect(len(pairs(through.range("00", "03"))), 3)
    expect("lost the connection" in proxy.log(), False)


def events_beyond_the_limit_cancel_their_watcher(folder):
    """The proxy can receive these 36 MB, but has no memory for a copy."""
    m, proxy, direct, _ = setup(folder, "--memory-limit=64MiB")
    m.ctl("import", "--null", "--batch=1",
          input="".join(f"k{i}\0{'v' * 1_000_000}\0" for i in range(36)))
    watch = Watch(proxy).create("k", end="l", prev_kv=True).create("k0")
    direct.delete("k", "l")
    other, large = sorted((watch.next(), watch.next()), key=lambda r: r.canceled)
    expect((large.id, large.canceled, other.id, len(other.events)), (0, True, 1, 1))
    expect_in("the memory limit is reached", large.reason)
    expect(metric(m, "etcd_network_client_grpc_sent_bytes_total") < 3 * 36_000_000, True)
    direct.put("k0", "later")
    expect(watch.values(1), ["later"])


def unread_streams_stay_below_the_default_limit(folder):
    _, proxy, through = filled(folder, MIB)
    ask_without_reading(proxy, 200)
    until(lambda: proxy.metric(HELD) > 200 * MIB, "the streams' buffers")
    expect(through.put("a", "1").status, (0, ""))
    expect_peak_below(proxy, 512)


def the_limit_is_checked(folder):
    m = member(folder)
    for value in ("1MiB", "1GB", "-1"):
        expect(Proxy(folder, [m], f"--memory-limit={value}").refusal(),
               (1, f"--memory-limit={value} is invalid; give 64MiB or more, such as 1GiB, "
                   "or 0 for none"))
    proxy = Proxy(folder, [m], "--memory-limit=1GiB").start()
    expect(proxy.metric("etcd_grpc_proxy_memory_limit_bytes"), 1 << 30)


SHORT = [unread_streams_are_counted_and_cancelled, the_limit_is_checked,
         events_beyond_the_limit_cancel_their_watcher]
LONG = [a_response_beyond_the_limit_fails_alone, unread_streams_stay_below_the_default_limit]
