/** Constants of the kernel's FUSE protocol (`include/uapi/linux/fuse.h`). */

/** Maps FUSE opcodes to operation names. Requests with any other opcode fail with ENOSYS. */
export const OPERATIONS: Readonly<Record<number, string>> = {
  1: 'lookup',
  2: 'forget',
  3: 'getattr',
  4: 'setattr',
  5: 'readlink',
  6: 'symlink',
  8: 'mknod',
  9: 'mkdir',
  10: 'unlink',
  11: 'rmdir',
  12: 'rename',
  13: 'link',
  14: 'open',
  15: 'read',
  16: 'write',
  17: 'statfs',
  18: 'release',
  20: 'fsync',
  21: 'setxattr',
  22: 'getxattr',
  23: 'listxattr',
  24: 'removexattr',
  25: 'flush',
  26: 'init',
  27: 'opendir',
  28: 'readdir',
  29: 'releasedir',
  30: 'fsyncdir',
  31: 'getlk',
  32: 'setlk',
  33: 'setlkw',
  35: 'create',
  36: 'interrupt',
  38: 'destroy',
  42: 'batchForget',
  43: 'fallocate',
  44: 'readdirplus',
  45: 'rename2',
  46: 'lseek',
  47: 'copyFileRange',
}

/** Bit positions of the FUSE features that the server enables if the kernel offers them. */
export const FEATURES = {
  asyncRead: 0,
  posixLocks: 1,
  atomicTruncate: 3,
  bigWrites: 5,
  flockLocks: 10,
  readdirplus: 13,
  parallelDirectoryOperations: 18,
  maxPages: 22,
  cacheSymlinks: 23,
  explicitInvalidateData: 25,
  dropPrivileges: 28,
  extendedFlags: 30,
  expireOnly: 35,
  resend: 39,
} as const

/**
 * The minor version of FUSE protocol 7 that the server implements. A newer kernel falls back to
 * this version.
 */
export const MINOR = 41

/** The FUSE node ID of a mount's root folder. */
export const ROOT_NODE = 1

/** Flags in the reply to `open` (`FOPEN_*`). */
export const OPEN = { directIo: 1, keepCache: 2, nonSeekable: 4 } as const

/** The file type bits of a mode, as defined in `stat.h`. */
export const FILE_TYPE = { mask: 0o170000, directory: 0o040000, file: 0o100000, symlink: 0o120000 }

/** The set-user-ID bit of a mode (`S_ISUID`). */
export const SET_USER = 0o4000
export const SET_GROUP = 0o2000
export const GROUP_EXECUTE = 0o010

/** The flags that programs pass to `open`, as defined in `fcntl.h`. */
export const OPEN_FLAG = {
  accessMode: 0o3,
  writeOnly: 0o1,
  readWrite: 0o2,
  exclusive: 0o200,
  truncate: 0o1000,
  append: 0o2000,
  /** `O_DSYNC`, which is also part of `O_SYNC`. */
  dataSync: 0o10000,
} as const

/**
 * Linux errno values. They are listed here because `os.constants.errno` depends on the system that
 * runs the tests.
 */
export const ERRNO = {
  EPERM: 1,
  ENOENT: 2,
  EINTR: 4,
  EIO: 5,
  ENXIO: 6,
  EBADF: 9,
  EAGAIN: 11,
  EACCES: 13,
  EBUSY: 16,
  EEXIST: 17,
  EXDEV: 18,
  ENOTDIR: 20,
  EISDIR: 21,
  EINVAL: 22,
  EFBIG: 27,
  ENOSPC: 28,
  EROFS: 30,
  ERANGE: 34,
  EDEADLK: 35,
  ENAMETOOLONG: 36,
  ENOLCK: 37,
  ENOSYS: 38,
  ENOTEMPTY: 39,
  ELOOP: 40,
  ENODATA: 61,
  EILSEQ: 84,
  EOPNOTSUPP: 95,
  ESTALE: 116,
} as const

export type ErrnoName = keyof typeof ERRNO
