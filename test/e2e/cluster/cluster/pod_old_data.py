"""`etcd pod delete-old-data` frees a pod's volume of what was set aside, and of nothing else."""
import subprocess
from pathlib import Path

from harness import BIN, Tap, expect, expect_in

OLD = ("default.replaced.1/member/snap/db", "default.replaced.2/member.replaced.1/wal/0.wal",
       "default/member.replaced.1/snap/db")
KEPT = ("default/member/snap/db", "default.restore-number", "default.restore-data/member/snap/db",
        "other.replaced.1/db", "linked/db")


def delete(data_dir: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([f"{BIN}/etcd-server", "pod", "delete-old-data", "--data-dir", data_dir],
                          capture_output=True, text=True, check=False)


def only_old_data_is_deleted(folder: str) -> None:
    for name in OLD + KEPT:
        Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
        Path(folder, name).touch()
    Path(folder, "default.replaced.1/link").symlink_to(f"{folder}/linked")
    done = delete(f"{folder}/default")
    expect((done.returncode, done.stdout.splitlines()),
           (0, [f"Deleted {folder}/default{rest}"
                for rest in ("/member.replaced.1", ".replaced.1", ".replaced.2")]), done.stderr)
    expect({str(path.relative_to(folder)) for path in Path(folder).rglob("*") if path.is_file()},
           set(KEPT))
    done = delete(f"{folder}/default")
    expect((done.returncode, done.stdout), (0, ""), "a repeat")


def the_last_copy_is_kept(folder: str) -> None:
    """An installation that was interrupted between its two renames has no data directory."""
    Path(folder, "default.replaced.1").mkdir()
    done = delete(f"{folder}/default")
    expect((done.returncode, Path(folder, "default.replaced.1").exists()), (1, True))
    expect_in(f"{folder}/default", done.stderr)


def register(tap: Tap) -> None:
    tap.case("pods: delete-old-data deletes only what was set aside", only_old_data_is_deleted)
    tap.case("pods: delete-old-data needs the data directory", the_last_copy_is_kept)
