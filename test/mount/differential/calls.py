"""Makes system calls as two users, and prints what each has returned.

Reads {"roots": [folder, ...], "steps": [...]} from stdin. The roots are one folder: on a disk, or through one or two mounts.
Prints one result for each step, and then the tree as each root shows it.
"""
import ctypes
import errno
import fcntl
import hashlib
import json
import mmap
import os
import stat
import struct
import sys
import time
from multiprocessing import Pipe

USERS = [1001, 1002]
TEAM = 2000
# Steps set only earlier times than this. All later ones are "now".
RECENT = 1_500_000_000
libc = ctypes.CDLL(None, use_errno=True)


def checked(code):
    if code != 0:
        raise OSError(ctypes.get_errno(), '')


def described(found):
    kind = stat.S_IFMT(found.st_mode)
    folder = 'folder ' if kind == stat.S_IFDIR else ''
    return {
        'mode': oct(found.st_mode),
        'owner': [found.st_uid, found.st_gid],
        'removed': found.st_nlink == 0,
        folder + 'st_size': found.st_size,
        folder + 'st_nlink': found.st_nlink,
        folder + 'st_mtime': found.st_mtime_ns // 1000 if found.st_mtime < RECENT else 'now',
        'st_blocks': found.st_blocks,
        'st_atime': found.st_atime < RECENT,
    }


def digest(data):
    return [len(data), hashlib.sha1(data).hexdigest()[:8]]


def content(size, seed):
    return hashlib.shake_128(bytes([seed])).digest(size)


def lock_record(kind, start, length):
    return struct.pack('hhqqi4x', getattr(fcntl, kind), 0, start, length, 0)


class User:
    """Each method is a call. `fd` is the number of a place that `open` fills. Paths begin at the root, or at the open folder `at`."""

    def __init__(self, roots):
        self.roots, self.root, self.fds = roots, 0, {}

    def run(self, call, fd=None, to_fd=None, at=None, **given):
        os.chdir(self.roots[self.root])
        for name, place in (('fd', fd), ('to_fd', to_fd)):
            if place is not None and call not in ('open', 'close'):
                if (self.root, place) not in self.fds:
                    return 'not open'
                given[name] = self.fds[self.root, place]
            elif place is not None:
                given[name] = (self.root, place)
        try:
            folder = self.fds.get((self.root, at))
            if folder is not None and stat.S_ISDIR(os.fstat(folder).st_mode):
                os.fchdir(folder)
            return getattr(self, call)(**given)
        except OSError as error:
            return errno.errorcode[error.errno]

    def leave(self, root):
        """Close-to-open: files are closed before another machine goes on. Folders stay open."""
        for place, fd in list(self.fds.items()):
            if place[0] == self.root and not stat.S_ISDIR(os.fstat(fd).st_mode):
                self.close(place)
        self.root = root

    def open(self, path, flags, mode, fd):
        opened = os.open(path, sum(getattr(os, flag) for flag in flags), mode)
        self.close(fd)
        self.fds[fd] = opened

    def close(self, fd):
        if fd in self.fds:
            os.close(self.fds.pop(fd))

    def save(self, path, size, seed):
        with open(path, 'wb') as file:
            file.write(content(size, seed))

    def load(self, path):
        with open(path, 'rb') as file:
            return digest(file.read())

    def write(self, fd, size, seed): return os.write(fd, content(size, seed))
    def pwrite(self, fd, size, seed, offset): return os.pwrite(fd, content(size, seed), offset)
    def pread(self, fd, size, offset): return digest(os.pread(fd, size, offset))
    def dup_close(self, fd): os.close(os.dup(fd))
    def fsync(self, fd): os.fsync(fd)
    def ftruncate(self, fd, size): os.ftruncate(fd, size)
    def truncate(self, path, size): os.truncate(path, size)
    def fallocate(self, fd, offset, size): os.posix_fallocate(fd, offset, size)
    def mkdir(self, path, mode): os.mkdir(path, mode)
    def rmdir(self, path): os.rmdir(path)
    def unlink(self, path): os.unlink(path)
    def rename(self, path, to): os.rename(path, to)
    def symlink(self, path, to): os.symlink(to, path)
    def readlink(self, path): return os.readlink(path)
    def chmod(self, path, mode): os.chmod(path, mode)
    def fchmod(self, fd, mode): os.fchmod(fd, mode)
    def chgrp(self, path, gid): os.chown(path, -1, gid)
    def utimes(self, path, time): os.utime(path, (time, time))
    def futimes(self, fd, time): os.utime(fd, (time, time))
    def stat(self, path): return described(os.lstat(path))
    def fstat(self, fd): return described(os.fstat(fd))
    def access(self, path): return [os.access(path, right) for right in (os.R_OK, os.W_OK, os.X_OK)]
    def listdir(self, path): return sorted(os.listdir(path))
    def flistdir(self, fd): return sorted(os.listdir(fd))
    def setxattr(self, path, name, seed): os.setxattr(path, name, bytes([seed]))
    def fsetxattr(self, fd, name, seed): os.setxattr(fd, name, bytes([seed]))
    def removexattr(self, path, name): os.removexattr(path, name)
    def xattrs(self, path): return {name: os.getxattr(path, name).hex() for name in os.listxattr(path)}
    def fxattrs(self, fd): return self.xattrs(fd)
    def samefile(self, fd, path): return os.fstat(fd).st_ino == os.lstat(path).st_ino
    def link(self, path, to): os.link(path, to)
    def mkfifo(self, path): os.mkfifo(path)
    def O_TMPFILE(self, path): os.close(os.open(path, os.O_TMPFILE | os.O_RDWR))
    def RENAME_NOREPLACE(self, path, to): checked(libc.renameat2(-100, path.encode(), -100, to.encode(), 1))
    def RENAME_EXCHANGE(self, path, to): checked(libc.renameat2(-100, path.encode(), -100, to.encode(), 2))
    def setfacl(self, path): os.setxattr(path, 'system.posix_acl_access', struct.pack('<I' + 'HHi' * 3, 2, 1, 6, -1, 4, 4, -1, 32, 4, -1))

    def punch_hole(self, fd, offset, size):
        checked(libc.fallocate(fd, 3, ctypes.c_int64(offset), ctypes.c_int64(size)))

    def copy_file_range(self, fd, to_fd, size, offset):
        return os.copy_file_range(fd, to_fd, size, 0, offset)

    def mmap(self, fd, seed):
        if not stat.S_ISREG(os.fstat(fd).st_mode) or os.fstat(fd).st_size == 0:
            return 'nothing to map'
        with mmap.mmap(fd, 1) as memory:
            memory[0] = seed
            memory.flush()

    def flock(self, fd, kind):
        # Linux may drop a lock that it fails to convert.
        fcntl.flock(fd, fcntl.LOCK_UN)
        fcntl.flock(fd, getattr(fcntl, kind) | fcntl.LOCK_NB)

    def setlk(self, fd, command, kind, offset, size):
        fcntl.fcntl(fd, getattr(fcntl, command), lock_record(kind, offset, size))

    def getlk(self, fd, offset, size):
        found = fcntl.fcntl(fd, fcntl.F_GETLK, lock_record('F_WRLCK', offset, size))
        return struct.unpack('h', found[:2])[0] != fcntl.F_UNLCK


def start(uid, roots):
    ours, theirs = Pipe()
    if os.fork() != 0:
        return ours
    os.setgroups([TEAM])
    os.setgid(uid)
    os.setuid(uid)
    os.umask(0o002)
    user = User(roots)
    while step := theirs.recv():
        theirs.send(user.leave(step['root']) if step['call'] == 'leave' else user.run(**step))
    os._exit(0)


def hand_over(here, there):
    """Waits until `there` has been told of all changes. They are reported in order, so that of a file beside the roots comes last."""
    for folder, _, _ in os.walk(here):
        fd = os.open(folder, os.O_RDONLY)
        os.fsync(fd)
        os.close(fd)
    marks = [os.path.join(os.path.dirname(root), 'mark') for root in (here, there)]
    mark = max(os.stat(each).st_mtime_ns for each in marks) + 1000
    os.utime(marks[0], ns=(mark, mark))
    for _ in range(5000):
        if os.stat(marks[1]).st_mtime_ns == mark:
            return
        time.sleep(0.001)
    raise TimeoutError('a change was not reported')


def tree(root):
    found, user = {}, User([root])
    for folder, folders, files in os.walk(root):
        for path in (os.path.join(folder, name) for name in folders + files):
            entry = found[os.path.relpath(path, root)] = user.stat(path)
            if os.path.islink(path):
                entry['target'] = os.readlink(path)
            else:
                entry['xattrs'] = user.xattrs(path)
                entry['content'] = os.path.isfile(path) and user.load(path)
    return found


def main(roots, steps):
    users = [start(uid, roots) for uid in USERS]
    results, root = [], 0

    def ask(user, step):
        user.send(step)
        return user.recv()

    def go_to(other):
        for user in users:
            ask(user, {'call': 'leave', 'root': other})
        hand_over(roots[root], roots[other])
        return other

    for step in steps:
        if step['call'] == 'other machine':
            root = go_to(1 - root)
            results.append(None)
        else:
            results.append(ask(users[step.pop('user')], step))
    root = go_to(root)
    results.append(tree(roots[root]))
    root = go_to(1 - root)
    results.append(tree(roots[root]))
    for user in users:
        user.send(None)
        os.wait()
    json.dump(results, sys.stdout)


main(**json.load(sys.stdin))
