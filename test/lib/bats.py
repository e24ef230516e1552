"""Makes each bats file of a suite a program of its Tap."""
import glob
import os
import re
from pathlib import Path

from harness import LONG


def add_file(tap, path, kind="plain", prefix="", **env):
    """Adds the tests of that kind whose name matches $CASE. The tag `long` needs the long form."""
    tags = ["golden" if kind == "golden" else "!golden", *(() if LONG else ("!long",))]
    tap.program(prefix + os.path.basename(path), "bats", "--tap", "--filter-tags", ",".join(tags),
                "--filter", os.environ.get("CASE", ""), path, kind=kind,
                env={"BATS_TEST_NAME_PREFIX": prefix, **env})


def add_files(tap, folder, **env):
    for path in sorted(glob.glob(f"{folder}/*.bats")):
        golden = re.findall(r"^# bats (file|test)_tags=.*golden", Path(path).read_text(), re.M)
        if "file" not in golden:
            add_file(tap, path, **env)
        if golden:
            add_file(tap, path, "golden", "golden: ", **env)
