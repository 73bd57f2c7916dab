/** Random system calls on a few names, so that they often meet. `calls.py` makes them. */
import fc from 'fast-check'

export interface Step {
  call: string
  [argument: string]: unknown
}

const oneOf = fc.constantFrom
const path = oneOf('a', 'a', 'b', 'b', 'c', 'd', 'e', 'd/a', 'd/a', 'd/b', 'd/e', 'e/a')
const fd = fc.nat(2)
/** Mostly the root; otherwise the folder that is open at this place. */
const at = oneOf(null, null, null, 0, 1, 2)
/** Beyond a page, a chunk, and what a mount keeps in its journal. */
const size = oneOf(1, 10, 10, 100, 5_000, 300_000, 1_200_000)
const offset = oneOf(0, 0, 5, 4_000, 600_000)
const seed = fc.integer({ min: 1, max: 255 })
const mode = oneOf(0o777, 0o666, 0o755, 0o644, 0o600, 0o444, 0o2775, 0o1777, 0o6777)
const time = oneOf(1_000_000_000, 1_200_000_000.5)
const name = oneOf('user.x', 'user.y')
const flags = oneOf(
  ['O_RDONLY'],
  ['O_RDONLY'],
  ['O_RDONLY', 'O_DIRECTORY'],
  ['O_RDONLY', 'O_CREAT'],
  ['O_RDWR'],
  ['O_RDWR', 'O_CREAT'],
  ['O_RDWR', 'O_CREAT', 'O_TRUNC'],
  ['O_RDWR', 'O_CREAT', 'O_EXCL'],
  ['O_WRONLY', 'O_CREAT', 'O_TRUNC'],
  ['O_WRONLY', 'O_CREAT', 'O_APPEND'],
)
const range = { offset: oneOf(0, 5), size: oneOf(0, 3, 10) }

/** How often each call is made, and its arguments. */
const CALLS: Record<string, [number, Record<string, fc.Arbitrary<unknown>>]> = {
  open: [24, { path, at, flags, mode, fd }],
  close: [4, { fd }],
  dup_close: [1, { fd }],
  save: [6, { path, at, size, seed }],
  load: [4, { path, at }],
  write: [6, { fd, size, seed }],
  pwrite: [3, { fd, size, seed, offset }],
  pread: [6, { fd, size, offset }],
  mmap: [1, { fd, seed }],
  fsync: [2, { fd }],
  ftruncate: [2, { fd, size: offset }],
  truncate: [2, { path, size: offset }],
  fallocate: [1, { fd, offset, size }],
  punch_hole: [1, { fd, offset, size }],
  copy_file_range: [2, { fd, to_fd: fd, size, offset }],
  mkdir: [5, { path, at, mode }],
  rmdir: [3, { path, at }],
  unlink: [5, { path, at }],
  rename: [10, { path, at, to: path }],
  RENAME_NOREPLACE: [1, { path, to: path }],
  symlink: [1, { path, at, to: path }],
  readlink: [1, { path }],
  chmod: [2, { path, mode }],
  fchmod: [2, { fd, mode }],
  chgrp: [1, { path, gid: oneOf(1001, 1002, 2000) }],
  utimes: [3, { path, time }],
  futimes: [2, { fd, time }],
  stat: [5, { path, at }],
  fstat: [6, { fd }],
  samefile: [2, { fd, path }],
  access: [1, { path }],
  listdir: [3, { path: fc.oneof(path, oneOf('.')), at }],
  flistdir: [2, { fd }],
  setxattr: [2, { path, name, seed }],
  fsetxattr: [1, { fd, name, seed }],
  removexattr: [1, { path, name }],
  xattrs: [1, { path }],
  fxattrs: [1, { fd }],
  flock: [8, { fd, kind: oneOf('LOCK_EX', 'LOCK_EX', 'LOCK_SH', 'LOCK_UN') }],
  setlk: [
    6,
    {
      fd,
      command: oneOf('F_SETLK', 'F_OFD_SETLK'),
      kind: oneOf('F_WRLCK', 'F_WRLCK', 'F_RDLCK', 'F_UNLCK'),
      ...range,
    },
  ],
  getlk: [2, { fd, ...range }],
  link: [1, { path, to: path }],
  mkfifo: [1, { path }],
  O_TMPFILE: [1, { path }],
  RENAME_EXCHANGE: [1, { path: oneOf('a'), to: oneOf('b', 'd') }],
  setfacl: [1, { path }],
}

export const CALL_NAMES = Object.keys(CALLS)

/** What each run begins with. */
export const FIRST_STEPS: readonly Step[] = [
  { call: 'mkdir', user: 0, path: 'd', mode: 0o777 },
  { call: 'save', user: 0, path: 'a', size: 100, seed: 1 },
  { call: 'save', user: 1, path: 'd/a', size: 100, seed: 2 },
  ...[0, 1].flatMap((user) => [
    { call: 'open', user, fd: 0, path: 'a', flags: ['O_RDWR'], mode: 0 },
    { call: 'open', user, fd: 1, path: 'd/a', flags: ['O_RDONLY'], mode: 0 },
    { call: 'open', user, fd: 2, path: 'd', flags: ['O_RDONLY'], mode: 0 },
  ]),
]

/** @param mounts with two, the users sometimes close their files, and go on on the other machine */
export function stepsOn(mounts: 1 | 2): fc.Arbitrary<Step[]> {
  const calls = Object.entries(CALLS).map(([call, [weight, given]]) => ({
    weight,
    arbitrary: fc.record({ user: fc.nat(1), ...given }).map((rest): Step => ({ call, ...rest })),
  }))
  const change = { weight: 10, arbitrary: fc.constant<Step>({ call: 'other machine' }) }
  const step = fc.oneof(...calls, ...(mounts === 2 ? [change] : []))
  return fc.array(step, { maxLength: 300, size: 'max' })
}
