"""Which crash images a case looks at."""

import os
import random

from emulated import mounted
from sizes import size

KINDS = ("ext4", "xfs", "btrfs")
TEARINGS = size(release=1, search=2)  # of each moment
MOMENTS = 9  # a phase with more flushes gets a sample of them
IMAGES = int(os.environ.get("IMAGES", MOMENTS * TEARINGS + 2))
SEED = int(os.environ.get("SEED", "1"))


class LossError(AssertionError):
    """A crash image has lost something, or cannot be used."""


def check_images(volume, about, start, end, check):
    """Mounts up to IMAGES images of the time between two positions, and calls check(position) for
    each. The last two are those of the end, with and without the writes that were not flushed."""
    rng = random.Random(f"{SEED} {about}")
    moments = [position for position in volume.flushes(start) if position < end] * TEARINGS
    moments = sorted(rng.sample(moments, min(len(moments), max(IMAGES - 2, 0))))
    for position, tear in (*((position, rng) for position in moments), (end, rng), (end, None)):
        image = volume.crash_image(position, tear)
        with image.file, mounted(image, volume.path):
            try:
                check(position)
            except AssertionError as error:
                raise LossError(f"{about}, at {position} of {start} to {end}: {error}") from error
    print(f"# {about}: {len(moments) + 2} images", flush=True)
