import { expect, test } from 'vitest'
import {
  encodeAttributes,
  encodeDirent,
  encodeEntry,
  encodeHeader,
  encodeInit,
  encodeLock,
  encodeNotice,
  encodeOpened,
  encodeSpace,
  encodeWritten,
} from '../../src/mount/protocol/replies.js'
import { decodeRequest } from '../../src/mount/protocol/request.js'

const decode = (hex: string) => decodeRequest(Buffer.from(hex, 'hex'))

// Recorded on Linux 6.18 (FUSE 7.45) while Python made the calls in the comments.
test.each([
  // mkdir('d', 0o750)
  [
    '32000000090000001600000000000000010000000000000000000000000000001d5c000000000000e8010000120000006400',
    { operation: 'mkdir', name: 'd', mode: 0o40750, id: 22, node: 1, pid: 0x5c1d, isResent: false },
  ],
  // open('d/é.txt', O_CREAT | O_RDWR | O_EXCL, 0o640)
  [
    '3f000000230000001c00000000000000020000000000000000000000000000001d5c000000000000c2800000a08100001200000000000000c3a92e74787400',
    { operation: 'create', node: 2, name: 'é.txt', mode: 0o100640, flags: 0o100302 },
  ],
  // write(file, 'hello')
  [
    '55000000100000002000000000000000030000000000000000000000000000001d5c0000000000000000000000000000000000000000000005000000000000000000000000000000028000000000000068656c6c6f',
    { operation: 'write', node: 3, offset: 0, data: Buffer.from('hello'), appends: false },
  ],
  // The same for a file that was opened with O_APPEND, and a page of it that is mapped into memory.
  [
    '55000000100000002000000000000000030000000000000000000000000000001d5c0000000000000000000000000000000000000000000005000000000000000000000000000000028400000000000068656c6c6f',
    { operation: 'write', node: 3, appends: true },
  ],
  [
    '55000000100000002000000000000000030000000000000000000000000000001d5c0000000000000000000000000000000000000000000005000000010000000000000000000000028400000000000068656c6c6f',
    { operation: 'write', node: 3, appends: false },
  ],
  // ftruncate(file, 3)
  [
    '80000000040000002200000000000000030000000000000000000000000000001d5c000000000000480200000000000000000000000000000300000000000000ed94a8ed712335f50000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000',
    { operation: 'setattr', change: { size: 3 }, handle: 0 },
  ],
  // utime('d/é.txt', ns=(1, 1700000000123456789))
  [
    '80000000040000002c00000000000000030000000000000000000000000000001d5c0000000000003000000000000000000000000000000000000000000000000000000000000000000000000000000000f153650000000000000000000000000100000015cd5b07000000000000000000000000000000000000000000000000',
    { operation: 'setattr', change: { atimeNs: 1n, mtimeNs: 1_700_000_000_123_456_789n } },
  ],
  // chown('d/é.txt', 7, 8)
  [
    '80000000040000003000000000000000030000000000000000000000000000001d5c00000000000006000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000070000000800000000000000',
    { operation: 'setattr', change: { uid: 7, gid: 8 }, handle: undefined },
  ],
  // lockf(file, LOCK_EX | LOCK_NB, 10, 5)
  [
    '58000000200000002600000000000000030000000000000000000000000000001d5c0000000000000000000000000000ed94a8ed712335f505000000000000000e00000000000000010000001d5c00000000000000000000',
    {
      operation: 'setlk',
      lock: {
        handle: 0,
        owner: 0xf5352371eda894edn,
        start: 5,
        end: 14,
        type: 'write',
        pid: 0x5c1d,
        isFlock: false,
      },
    },
  ],
  // symlink('to/where', 'link')
  [
    '36000000060000003c00000000000000010000000000000000000000000000001d5c0000000000006c696e6b00746f2f776865726500',
    { operation: 'symlink', name: 'link', target: 'to/where' },
  ],
  // rename('d/é.txt', 'b')
  [
    '390000000c0000004400000000000000020000000000000000000000000000001d5c0000000000000100000000000000c3a92e747874006200',
    { operation: 'rename', node: 2, from: 'é.txt', toNode: 1, to: 'b', flags: 0 },
  ],
  // setxattr('b', 'user.a', 'xyz')
  [
    '3a000000150000005000000000000000030000000000000000000000000000001d5c0000000000000300000000000000757365722e610078797a',
    { operation: 'setxattr', name: 'user.a', value: Buffer.from('xyz'), flags: 0 },
  ],
  // close(file), which holds a lock by flock
  [
    '4000000012000000380000000000000003000000000000000000000000000000000000000000000000000000000000000280000002000000b43effa96e3fdb22',
    { operation: 'release', handle: 0 },
  ],
  // listdir('.')
  [
    '500000001c0000001000000000000000010000000000000000000000000000001d5c00000000000000000000000000000000000000000000008000000000000000000000000000000088010000000000',
    { operation: 'readdir', node: 1, offset: 0, size: 32_768 },
  ],
  [
    '300000000200000056000000000000000300000000000000000000000000000000000000000000000100000000000000',
    { operation: 'forget', node: 3, count: 1 },
  ],
  [
    '680000001a0000000200000000000000000000000000000000000000000000000000000000000000070000002d00000000000200fbffff73fd0500000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000',
    { operation: 'init', minor: 45, maxReadahead: 131_072, features: 0x5fd_73ff_fffbn },
  ],
])('a kernel request is decoded: %#', (hex, expected) => {
  expect(decode(hex)).toMatchObject(expected)
})

test('a request that the kernel resends keeps its number', () => {
  const hex = '2a0000000a0000005200000000000080010000000000000000000000000000001d5c0000000000006200'
  const request = decode(hex)
  expect(request).toMatchObject({ operation: 'unlink', name: 'b', id: 82, isResent: true })
  expect(encodeHeader(request, 0, 0).subarray(8, 16).toString('hex')).toBe('5200000000000080')
})

test('names that are not UTF-8 and unknown operations are recognised', () => {
  const head = '1000000000000000010000000000000000000000000000000000000000000000'
  expect(decode(`2a0000000a000000${head}ff00`).operation).toBe('misnamed')
  expect(decode(`2a000000e7030000${head}6200`).operation).toBe('unknown')
})

// The expected bytes were made with Python's `struct` from the kernel's header.
test('responses are encoded as the kernel header specifies', () => {
  const attributes = {
    ino: 7,
    size: 1000,
    mode: 0o100640,
    links: 1,
    uid: 1000,
    gid: 1001,
    atimeNs: 1_700_000_000_000_000_005n,
    mtimeNs: 1_700_000_001_000_000_006n,
    ctimeNs: -1n,
  }
  const hex = (bytes: Buffer | undefined) => bytes?.toString('hex')
  const attributeHex =
    '0700000000000000e803000000000000020000000000000000f153650000000001f1536500000000ffffffffffffffff0500000006000000ffc99a3ba081000001000000e8030000e9030000000000000010000000000000'
  expect(hex(encodeEntry({ node: 42, attributes, ttlMs: 10_500 }))).toBe(
    `2a0000000000000000000000000000000a000000000000000a000000000000000065cd1d0065cd1d${attributeHex}`,
  )
  expect(hex(encodeAttributes(attributes, 10_500))).toBe(
    `0a000000000000000065cd1d00000000${attributeHex}`,
  )
  expect(hex(encodeOpened(9, 2))).toBe('09000000000000000200000000000000')
  expect(hex(encodeWritten(4096))).toBe('0010000000000000')
  const entry = { name: 'é.txt', ino: 7, mode: 0o100644, offset: 3 }
  expect(hex(encodeDirent(entry, undefined, 32))).toBe(
    '070000000000000003000000000000000600000008000000c3a92e7478740000',
  )
  expect(encodeDirent(entry, undefined, 31)).toBe(undefined)
  const space = { totalBytes: 4_096_000, freeBytes: 2_457_600, files: 12, nameBytesMax: 255 }
  expect(hex(encodeSpace(space))).toBe(
    `e803000000000000580200000000000058020000000000000c00000000000000000000000000000000100000ff00000000100000${'00'.repeat(28)}`,
  )
  const init = { minor: 41, maxReadahead: 131_072, features: 0x8_4000_0008n }
  expect(hex(encodeInit({ ...init, maxWriteBytes: 1024 * 1024 }))).toBe(
    `07000000290000000000020008000040400030000000100001000000000100000800000000${'00'.repeat(27)}`,
  )
  const lock = { handle: 0, owner: 1n, start: 5, end: 14, pid: 99, isFlock: false }
  expect(hex(encodeLock({ ...lock, type: 'write' }))).toBe(
    '05000000000000000e000000000000000100000063000000',
  )
  expect(hex(encodeHeader({ id: 6, isResent: true }, -2, 4))).toBe(
    '14000000feffffff0600000000000080',
  )
})

test('notifications are encoded as the kernel header specifies', () => {
  const hex = (notice: Parameters<typeof encodeNotice>[0]) => encodeNotice(notice).toString('hex')
  expect(hex({ kind: 'inode', node: 3, onlyAttributes: true })).toBe(
    '280000000200000000000000000000000300000000000000ffffffffffffffff0000000000000000',
  )
  expect(hex({ kind: 'entry', parent: 1, name: 'é.txt', expireOnly: true })).toBe(
    '2700000003000000000000000000000001000000000000000600000001000000c3a92e74787400',
  )
  expect(hex({ kind: 'resend' })).toBe('10000000070000000000000000000000')
})
