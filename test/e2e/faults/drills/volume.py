"""A machine's volume: a file system in memory that can be unmounted, or be full."""
import contextlib
import os
import shutil
import subprocess

SIZE_BYTES = 1 << 30
CHUNK_BYTES = 1 << 16
ZEROS = bytes(CHUNK_BYTES)


def mount(*arguments):
    subprocess.run(["mount", "--no-mtab", *arguments], check=True)


def make_file_system(path):
    """Prefers ext4, because a tmpfs spends memory and time on preallocated WAL segments."""
    script = ('mkfs.ext4 -q -m 0 -N 512 -O ^has_journal,^resize_inode,^metadata_csum,uninit_bg '
              '"$1.image" "$2"k && mount --no-mtab -t ext4 -o loop,nobarrier "$1.image" "$1"')
    if subprocess.run(["sh", "-c", script, "sh", path, str(SIZE_BYTES >> 10)],
                      stdout=subprocess.DEVNULL, check=False).returncode:
        mount("-t", "tmpfs", "-o", f"size={SIZE_BYTES}", "tmpfs", path)


def written(file):
    """Returns the content of a file, without the space that is only preallocated."""
    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
    chunks = []
    while (chunk := file.read(CHUNK_BYTES)) and chunk != ZEROS:
        chunks.append(chunk)
    return b"".join(chunks)


def read_tree(top):
    """Returns {relative path: (content, size)} of the files below `top`, which may be in use."""
    files = {}
    for directory, _, names in os.walk(top):
        for path in (os.path.join(directory, name) for name in names):
            with contextlib.suppress(FileNotFoundError), open(path, "rb", buffering=0) as file:
                files[os.path.relpath(path, top)] = written(file), file.seek(0, os.SEEK_END)
    return files


def write_tree(top, files):
    for name, (content, size) in files.items():
        path = os.path.join(top, name)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "wb") as file:
            file.truncate(size)
            file.write(content)


def delete(path):
    while os.path.isdir(path):  # a running member may add files meanwhile
        shutil.rmtree(path, ignore_errors=True)
    with contextlib.suppress(FileNotFoundError):
        os.unlink(path)


class Volume:
    def __init__(self, path):
        disk = path + ".disk"
        self.path, self.device, self.filler = path, disk + "/volume", disk + "/filler"
        self.mounted = False
        os.mkdir(disk)
        make_file_system(disk)
        os.mkdir(self.path, 0o700)
        os.mkdir(self.device, 0o700)
        self.mount()

    def mount(self):
        mount("--bind", self.device, self.path)
        self.mounted = True

    def unmount(self):
        subprocess.run(["umount", "--no-mtab", self.path], check=True)
        self.mounted = False
        self.replace({})

    def fill(self):
        """Takes all free space."""
        with open(self.filler, "ab") as filler:
            size = SIZE_BYTES
            while size >= 4096:
                try:
                    os.posix_fallocate(filler.fileno(), filler.seek(0, os.SEEK_END), size)
                except OSError:
                    size //= 2

    def free(self):
        delete(self.filler)

    def replace(self, files):
        """Deletes everything at the mount point, and writes a result of read_tree() there."""
        self.free()
        for name in os.listdir(self.path):
            delete(os.path.join(self.path, name))
        write_tree(self.path, files)
