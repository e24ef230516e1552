"""Changes of the number of pods, and the loss of all their volumes."""
import json

from builds import Background
from cluster import last_release
from harness import Tap, expect
from pod_setup import STATEFULSET, Api
from pods import Pod, Release, first_response, release, wait

ADDS, JOINS = "adding a new member as a learner", "joining the cluster"
WAITS, PROMOTES = "clients are served after the promotion", "promoting a learner"


def await_voters(r: Release) -> None:
    def voters() -> list[str]:
        done = r.pods[0].ctl("member", "list", "-w", "json", *r.login)
        listed = json.loads(done.stdout)["members"] if done.returncode == 0 else []
        return sorted(m["name"] for m in listed if not m.get("isLearner") and "clientURLs" in m)
    wait(lambda: voters() == [pod.name for pod in r.pods], "all pods vote")


def restart(pod: Pod) -> None:
    pod.kill()
    pod.start()


def run_the_job(r: Release, api: Api) -> None:
    api.set_up(pod_dir=r.settings)
    for key in ("current", "mark"):
        r.set(key, api.mark(key))


def one_member_grows_and_shrinks(folder: str) -> None:
    with release(folder, size=1, starts=False) as r:
        r.require_password()
        r.start()
        r.put("old")
        r.resize(3)
        expect([first_response(pod) for pod in r.pods], [400] * 3, "without the password")
        await_voters(r)
        r.expect("old", 0)
        expect([(pod.log().count(JOINS), "restarting the member" in pod.log())
                for pod in r.pods[1:]], [(1, False)] * 2, "two voters cannot spare one")
        changes = [text for line in r.pods[0].log().splitlines() for text in (ADDS, PROMOTES)
                   if text in line]
        expect(changes, [ADDS, PROMOTES] * 2)

        for pod in r.pods[:0:-1]:
            wait(lambda pod=pod: r.pods[0].ctl("member", "remove", pod.name, *r.login).returncode
                 == 0, "the removal")
            wait(lambda pod=pod: pod.log().count('"fatal error"') > 1, "a refused start")
        r.resize(1)
        await_voters(r)
        r.put("new")


def a_removed_member_returns_without_its_claim(folder: str) -> None:
    with release(folder, size=1) as r:
        for _ in range(2):
            r.resize(3)
            await_voters(r)
            for pod in r.pods[:0:-1]:
                expect(r.pods[0].ctl("member", "remove", "--wait", "--command-timeout=1m",
                                     pod.name).returncode, 0)
            removed = r.pods[1:]
            r.resize(1)
            for pod in removed:
                pod.wipe()
        r.expect("old", 0)


def a_growth_resumes(folder: str, size: int, text: str, victim: int) -> None:
    with release(folder, size) as r:
        r.resize(size + 2)
        wait(lambda: any(text in pod.log() for pod in r.pods), text)
        restart(r.pods[victim])
        await_voters(r)
        r.expect("old", 0)


def a_raise_cures_a_rollback(folder: str) -> None:
    with release(folder) as r:
        r.resize(1)
        restart(r.pods[0])
        r.resize(3)
        r.expect("old", 0)
        r.put("new")


def old_data_never_serves(folder: str) -> None:
    """The two pods that miss the restore are a quorum of the old cluster."""
    with release(folder) as r:
        r.set("first-members", "3")
        r.resize(1)
        restart(r.pods[0])
        r.restore(1)
        r.await_log("has not recorded the lower number")
        run_the_job(r, Api(folder, ready=1))
        r.expect("saved", 1)
        r.roll_back()
        r.pods[0].kill()
        r.resize(3)
        r.await_log("a silent pod may have newer data", *r.pods[1:])
        r.pods[0].start()
        for pod in r.pods:
            expect(wait(pod.value, "a response"), "saved", pod.name)
        r.expect("saved", 1)


def an_installation_is_lowered_before_it_serves(folder: str) -> None:
    """The pod waits for the job's count, and the job for a ready pod."""
    with release(folder, size=1, starts=False) as r:
        r.set("members", "1")
        r.set("first-members", "3")
        r.start()
        r.await_log("has not recorded the lower number")
        api = Api(folder, ready=0)
        job = Background(f"{folder}/job.log", *api.command("", r.settings))
        job.wait_for("waiting for ready")
        expect((api.mark("current"), api.mark()), ("1", None))
        r.set("current", "1")
        r.put("new")
        api.objects[STATEFULSET]["status"] |= {"replicas": 1, "readyReplicas": 1}
        wait(lambda: job.child.poll() == 0, "the end of the job")
        expect((api.mark("current"), api.mark()), ("1", "0"))


def empty_pods_join_a_forced_survivor(folder: str) -> None:
    with release(folder) as r:
        r.kill()
        for pod in r.pods[::2]:
            pod.wipe()
        r.start()
        r.await_log("no_leader", *r.pods[::2])
        survivor = r.pods[1]
        survivor.kill()
        survivor.command.append("--force-new-cluster")
        survivor.start()
        wait(survivor.value, "a response")
        survivor.kill()
        survivor.command.pop()
        survivor.start()
        await_voters(r)
        r.expect("old", 0)


def a_restore_waits_for_the_roll(folder: str) -> None:
    with release(folder, size=1) as r:
        r.resize(3)
        r.restore(1)
        r.await_log("lacks the new number of members", r.pods[0])
        r.expect("old", 0)
        restart(r.pods[0])
        r.expect("saved", 1)


def a_majority_starts(folder: str, files: dict[str, str]) -> None:
    """The first pod is down, and a restore is ordered or was canceled."""
    with release(folder) as r:
        r.kill()
        for name, text in files.items():
            r.set(name, text)
        for pod in r.pods[1:]:
            pod.start()
        expect(wait(r.pods[1].value, "a response"), "old")


def an_upgrade_needs_no_first_pod(folder: str) -> None:
    with release(folder, starts=False) as r:
        r.set("members", "3")
        for pod in r.pods:
            pod.command[0] = last_release()
        r.start()
        r.put("old")
        r.expect("old", 0)
        r.pods[0].kill()
        r.configure()
        for pod in r.pods[:0:-1]:
            restart(pod)
            expect(wait(pod.value, "a response"), "old")


def a_consent_works_once(folder: str, size: int) -> None:
    def lose_all() -> None:
        run_the_job(r, api)
        for pod in r.pods:
            pod.wipe()
            pod.log_path.write_text("")
        r.start()
        r.await_log("no pod has data, but the cluster has served")
        expect([pod.file("").exists() for pod in r.pods], [False] * size)

    with release(folder, size) as r:
        api = Api(folder, ready=size)
        lose_all()
        r.set("new-cluster", "1")
        r.put("new")
        lose_all()
        r.set("new-cluster", "0")
        r.restore(2)
        r.expect("saved", 0)


def register(tap: Tap) -> None:
    tap.case("pods: one member grows to three, and shrinks", one_member_grows_and_shrinks)
    tap.long_case("pods: a removed member returns without its claim",
                  a_removed_member_returns_without_its_claim)
    for size, text, victim in ((1, ADDS, 0), (1, JOINS, 1), (1, WAITS, 2), (1, PROMOTES, 0),
                               (1, PROMOTES, 1), (3, ADDS, 3), (3, PROMOTES, 0)):
        tap.long_case(f"pods: a growth from {size} resumes if pod {victim} dies at '{text}'",
                      a_growth_resumes, size, text, victim)
    tap.long_case("pods: a raise cures a rollback", a_raise_cures_a_rollback)
    tap.case("pods: data from before a restore never serves", old_data_never_serves)
    tap.long_case("pods: an installation is lowered before it serves",
                  an_installation_is_lowered_before_it_serves)
    tap.long_case("pods: empty pods join a forced survivor", empty_pods_join_a_forced_survivor)
    tap.long_case("pods: a restore waits for the roll", a_restore_waits_for_the_roll)
    for how, files in (("by the mark", {"members": "3", "mark": "1", "current": "3"}),
                       ("without a mark", {"members": "3", "restore": "1", "first-members": "3"}),
                       ("if its size is fixed", {"mark": "1", "current": "0"})):
        tap.long_case(f"pods: a majority starts {how}", a_majority_starts, files)
    tap.long_case("pods: an upgrade needs no first pod", an_upgrade_needs_no_first_pod)
    tap.case("pods: a consent works once for one member", a_consent_works_once, 1)
    tap.long_case("pods: a consent works once for three members", a_consent_works_once, 3)
