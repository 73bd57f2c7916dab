import { describe, expect, test } from 'vitest'
import { type Command, encodeCommand, handlerOf } from '../../src/metadata/commands/table.js'
import { SEGMENTS } from '../../src/metadata/contents/codec.js'
import { CONTENTS, EXTENTS } from '../../src/metadata/index.js'
import { encodeRecord } from '../../src/metadata/machine/state-value.js'
import {
  DIRECTORIES,
  ENTRIES,
  PAST_VERSIONS,
  TOTALS,
  TRANSACTIONS,
} from '../../src/metadata/namespace/codec.js'
import { setAttributes } from '../../src/metadata/namespace/commands/attributes.js'
import { mkdir } from '../../src/metadata/namespace/commands/mkdir.js'
import { put } from '../../src/metadata/namespace/commands/put.js'
import { prune } from '../../src/metadata/namespace/commands/remove.js'
import {
  closeTransactions,
  openTransaction,
  renewTransaction,
} from '../../src/metadata/namespace/commands/transactions.js'

const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString('hex')
const plain = (text: string) => text.replaceAll(' ', '')

const attributes = { mode: 0o644, uid: 1000, gid: 7, mtimeNs: -1n }
const ATTRIBUTES = '000001a4 000003e8 00000007 ffffffffffffffff'
const common = { attributes, ctimeNs: 258n, version: 300 }
const COMMON = `${ATTRIBUTES} 0000000000000102 000000000000012c`
const fileId = new Uint8Array(36).fill(0xcd)
const FILE_ID = 'cd'.repeat(36)

describe('namespace records: golden bytes', () => {
  const cases: [string, Uint8Array, string][] = [
    [
      'a file',
      encodeRecord(ENTRIES, { kind: 'file', id: 5, fileId, sizeBytes: 9, policy: 'p', ...common }),
      `01 00 0000000000000005 ${COMMON} 0000000000000009 ${FILE_ID} 70`,
    ],
    [
      'a moved file with its hash',
      encodeRecord(ENTRIES, {
        kind: 'file',
        id: 5,
        hasMoved: true,
        fileId,
        sha256: new Uint8Array(32).fill(0xab),
        sizeBytes: 9,
        policy: 'p',
        ...common,
      }),
      `01 44 0000000000000005 ${COMMON} 0000000000000009 ${FILE_ID} ${'ab'.repeat(32)} 70`,
    ],
    [
      'a symlink',
      encodeRecord(ENTRIES, { kind: 'symlink', id: 5, target: 'ä', ...common }),
      `02 00 0000000000000005 ${COMMON} c3a4`,
    ],
    [
      'an entry that is a directory',
      encodeRecord(ENTRIES, { kind: 'directory', directoryId: 5 }),
      '03 00 0000000000000005',
    ],
    [
      'a directory',
      encodeRecord(DIRECTORIES, {
        parentId: 1,
        name: 'a b',
        entries: 2,
        treeVersion: 301,
        ...common,
      }),
      `01 00 0000000000000001 0000000000000002 ${COMMON} 000000000000012d 612062`,
    ],
    [
      'a content',
      encodeRecord(CONTENTS, {
        sizeBytes: 9,
        policies: [{ policy: 'p', references: 3 }],
        extent: 258,
      }),
      '01 0000000000000009 0000000000000102 01 0170 0000000000000003',
    ],
    [
      'a segmented content with references under two policies',
      encodeRecord(CONTENTS, {
        sizeBytes: 9,
        policies: [
          { policy: 'p', references: 3 },
          { policy: 'q', references: 1 },
        ],
        extent: undefined,
      }),
      '01 0000000000000009 0000000000000000 02 0170 0000000000000003 0171 0000000000000001',
    ],
    [
      'the segments of a file',
      encodeRecord(SEGMENTS, [{ fileId, sizeBytes: 9, usedPercent: 100 }]),
      `01 01 ${FILE_ID} 0000000000000009 64`,
    ],
    [
      'a composed file whose hash is known',
      encodeRecord(CONTENTS, {
        sizeBytes: 9,
        policies: [{ policy: 'p', references: 3 }],
        extent: 258,
        sha256: new Uint8Array(32).fill(0xab),
      }),
      `02 0000000000000009 0000000000000102 01 0170 0000000000000003 ${'ab'.repeat(32)}`,
    ],
    [
      'an extent',
      encodeRecord(EXTENTS, {
        version: 5,
        contents: 2,
        sizeBytes: 9,
        policies: [{ policy: 'p', references: 2 }],
        holders: [
          { peerId: 'x', state: 'confirmed', missing: [fileId] },
          { peerId: 'y', state: 'leaving', missing: [] },
        ],
      }),
      `01 0000000000000005 02 0000000000000009 01 0170 0000000000000002 02 01 0178 01 ${FILE_ID} 02 0179 00`,
    ],
    [
      'an erasure coded extent',
      encodeRecord(EXTENTS, {
        version: 5,
        contents: 2,
        sizeBytes: 9,
        policies: [{ policy: 'p', references: 2 }],
        holders: [
          { peerId: 'x', state: 'confirmed', missing: [], slice: 0 },
          { peerId: 'y', state: 'leaving', missing: [], slice: 0 },
        ],
        coding: { needed: 4, slices: [fileId], sizeBytes: 258, isStale: true },
      }),
      `02 0000000000000005 02 0000000000000009 01 0170 0000000000000002 04 0000000000000102 01 01 ${FILE_ID} 02 01 00 0178 00 02 00 0179 00`,
    ],
    [
      'a past version',
      encodeRecord(PAST_VERSIONS, {
        entry: {
          kind: 'file',
          id: 3,
          fileId,
          sizeBytes: 9,
          attributes,
          ctimeNs: 5n,
          version: 7,
          policy: 'p',
          origin: { by: 'x', index: 1, timeMs: 2, actor: 'a' },
        },
        directoryId: 258,
        name: 'n',
        path: '/n',
        isReplaced: true,
        isUndone: false,
        change: 4,
        untilIndex: 5,
        endedAtMs: 6,
        endedBy: 'y',
        endedActor: 'b',
      }),
      `01 0000000000000005 0000000000000006 0000000000000004 01 0000000000000102 016e 022f6e 0179 0162
       01 88 0000000000000003 ${ATTRIBUTES} 0000000000000005 0000000000000007 0000000000000009 ${FILE_ID}
       0000000000000001 0000000000000002 0178 0161 70`.replaceAll('\n', ''),
    ],
    [
      'a transaction',
      encodeRecord(TRANSACTIONS, { holder: 'x', startedAtMs: 1, expiresAtMs: 2, change: 3 }),
      '01 00 0000000000000001 0000000000000002 0000000000000003 00 78',
    ],
    [
      'a transaction that reserves room',
      encodeRecord(TRANSACTIONS, {
        holder: 'x',
        startedAtMs: 1,
        expiresAtMs: 2,
        reserved: { directoryId: 3, sizeBytes: 4 },
      }),
      '01 01 0000000000000003 0000000000000004 0000000000000001 0000000000000002 0000000000000000 00 78',
    ],
    [
      'a transaction that holds a segment',
      encodeRecord(TRANSACTIONS, {
        holder: 'x',
        startedAtMs: 1,
        expiresAtMs: 2,
        held: { policy: 'p', segments: [{ fileId, isIndex: true }] },
      }),
      `01 00 0000000000000001 0000000000000002 0000000000000000 01 0170 ${FILE_ID} 01 78`,
    ],
    [
      'the totals',
      encodeRecord(TOTALS, {
        nextId: 7,
        nextNumber: 1,
        files: 2,
        directories: 3,
        symlinks: 4,
        contents: 5,
        sizeBytes: 6,
      }),
      `01 ${[7, 1, 2, 3, 4, 5, 6].map((each) => `000000000000000${each}`).join('')}`,
    ],
  ]
  test.each(cases)('%s', (_name, bytes, golden) => {
    expect(hex(bytes)).toBe(plain(golden))
  })
})

test.each([
  ['another layout', '02 0000000000000001 0000000000000002 78'],
  ['a record that is cut off', '01 0000000000000001 00'],
])('namespace records: %s is damage', (_name, bytes) => {
  expect(() => TRANSACTIONS.decode(Buffer.from(plain(bytes), 'hex'))).toThrow(
    expect.objectContaining({ code: 'DATA_LOSS' }),
  )
})

const place = { directoryId: 258, names: ['a', 'ä'] }
const PLACE = '0000000000000102 02 0161 02c3a4'
const holders = [{ peerId: 'x', state: 'confirmed' as const }]
const HOLDERS = '01 01 0178'
const EXPECTED = '0000000000000007'

describe('namespace commands: golden bytes', () => {
  const cases: [Command, string][] = [
    [
      {
        type: 'put',
        transactionId: 3,
        items: [
          {
            place,
            content: { kind: 'file', fileId, sizeBytes: 9, policy: 'p' },
            attributes,
            expected: 7,
            parents: true,
          },
          { place, content: { kind: 'symlink', target: 't' }, attributes, parents: false },
          { place, content: { kind: 'directory', restore: true }, attributes, parents: false },
        ],
        closes: true,
      },
      `03 0000000000000003 03
       00 03 ${PLACE} ${ATTRIBUTES} ${EXPECTED} 0000000000000009 0170 24 ${FILE_ID}
       01 00 ${PLACE} ${ATTRIBUTES} 0174
       02 04 ${PLACE} ${ATTRIBUTES}`.replaceAll('\n', ''),
    ],
    [{ type: 'put', items: [], closes: false }, '00 00'],
    [
      {
        type: 'put',
        items: [
          {
            place,
            content: { kind: 'symlink', target: 't' },
            attributes,
            parents: false,
            ttlMs: 7,
          },
        ],
        closes: false,
      },
      `00 01 01 10 ${PLACE} ${ATTRIBUTES} ${EXPECTED} 0174`,
    ],
    [
      {
        type: 'put',
        transactionId: 3,
        items: [
          {
            place,
            content: { kind: 'file', fileId, sizeBytes: 9, policy: 'p', written: 1 },
            attributes,
            parents: false,
          },
        ],
        closes: false,
        placements: [
          [{ peerId: 'x', state: 'confirmed' }],
          [
            { peerId: 'x', state: 'confirmed' },
            { peerId: 'y', state: 'pending' },
          ],
        ],
        copies: 3,
      },
      `0d 0000000000000003 02 01 01 0178 02 01 0178 00 0179 03 01
       00 08 ${PLACE} ${ATTRIBUTES} 0000000000000009 0170 24 ${FILE_ID} 00 01`.replaceAll('\n', ''),
    ],
    [{ type: 'mkdir', place, attributes, parents: true }, `01 ${PLACE} ${ATTRIBUTES}`],
    [
      { type: 'rename', from: place, to: place, into: true, expectedFrom: 7, expectedTo: 0 },
      `07 ${PLACE} ${PLACE} ${EXPECTED} 0000000000000000`,
    ],
    [{ type: 'rename', from: place, to: place, into: false }, `00 ${PLACE} ${PLACE}`],
    [{ type: 'copy', items: [{ from: place, to: place }] }, `00 01 00 ${PLACE} ${PLACE}`],
    [{ type: 'copy', items: [], by: 'x' }, '01 0178 00'],
    [
      { type: 'copy', items: [{ from: place, to: place, expected: 7 }] },
      `00 01 01 ${PLACE} ${PLACE} ${EXPECTED}`,
    ],
    [{ type: 'remove', place, recursive: true, expected: 7 }, `03 ${PLACE} ${EXPECTED}`],
    [{ type: 'remove', place, recursive: false, by: 'x' }, `04 ${PLACE} 0178`],
    [{ type: 'rename', from: place, to: place, into: false, by: 'x' }, `08 ${PLACE} ${PLACE} 0178`],
    [{ type: 'put', items: [], closes: false, by: 'x' }, '10 0178 00'],
    [{ type: 'put', items: [], closes: false, change: 7, reportsIds: true }, `c0 ${EXPECTED} 00`],
    [{ type: 'remove', place, recursive: false, change: 7 }, `20 ${PLACE} ${EXPECTED}`],
    [
      { type: 'rename', from: place, to: place, into: false, change: 7 },
      `10 ${PLACE} ${PLACE} ${EXPECTED}`,
    ],
    [
      { type: 'restore', items: [{ past: 3 }, { place, expected: 7 }], by: 'x' },
      `01 0178 02 01 0000000000000003 06 ${PLACE} ${EXPECTED}`,
    ],
    [{ type: 'dropVersions', versions: [3], expiredOnly: true }, '01 01 0000000000000003'],
    [{ type: 'dropVersions', versions: [], expiredOnly: false, keepsHistory: true }, '02 00'],
    [{ type: 'dropVersions', versions: [], expiredOnly: false, by: 'a' }, '04 00 01 61'],
    [{ type: 'remove', place, recursive: false, emptySinceNs: 7n }, `08 ${PLACE} ${EXPECTED}`],
    [{ type: 'setFolderWindow', place, windowMs: 258 }, `01 ${PLACE} 0000000000000102 00`],
    [{ type: 'setFolderWindow', place, expected: 3 }, `00 ${PLACE} 01 0000000000000003`],
    [{ type: 'setUndoWindow', windowMs: 258 }, '0000000000000102 00'],
    [{ type: 'prune', directoryId: 258, names: ['a', 'ä'] }, PLACE],
    [{ type: 'openTransaction', holder: 'x', ttlMs: 258 }, '0000000000000102 00 78'],
    [
      {
        type: 'openTransaction',
        holder: 'x',
        ttlMs: 258,
        reserved: { directoryId: 3, sizeBytes: 4 },
      },
      '0000000000000102 01 0000000000000003 0000000000000004 78',
    ],
    [
      { type: 'renewTransaction', transactionId: 3, ttlMs: 258 },
      '0000000000000003 0000000000000102',
    ],
    [
      { type: 'closeTransactions', transactionIds: [3, 258], expiredOnly: true },
      '01 02 0000000000000003 0000000000000102',
    ],
    [
      { type: 'setAttributes', place, mode: 0o644, uid: 1000, gid: 7, mtimeNs: -1n, expected: 7 },
      `1f ${PLACE} ${ATTRIBUTES} ${EXPECTED}`,
    ],
    [{ type: 'setAttributes', place, mtimeNs: 1n }, `08 ${PLACE} 0000000000000001`],
    [{ type: 'applyPolicy', place, policy: 'p' }, `${PLACE} 0170 00`],
    [
      { type: 'inheritPolicy', directoryId: 258, names: ['a', 'ä'], marked: 7 },
      `${PLACE} ${EXPECTED}`,
    ],
    [{ type: 'unconfirmExtents', peerId: 'x', extents: [3] }, '0178 01 0000000000000003'],
    [
      { type: 'confirmExtents', peerId: 'x', extents: [{ extent: 3, version: 258 }] },
      '0178 01 0000000000000003 0000000000000102',
    ],
    [
      { type: 'placeExtents', extents: [{ extent: 3, version: 258, holders: ['x', 'yy'] }] },
      '01 0000000000000003 0000000000000102 02 0178 027979',
    ],
    [
      {
        type: 'addSegments',
        transactionId: 3,
        policy: 'p',
        copies: 2,
        segments: [{ fileId, sizeBytes: 9, isIndex: true, written: { holders } }],
      },
      `0000000000000003 0170 02 01 ${FILE_ID} 0000000000000009 01 00 ${HOLDERS}`,
    ],
    [
      {
        type: 'rewriteContent',
        transactionId: 3,
        fileId,
        policies: ['p'],
        written: { segments: [{ fileId, sizeBytes: 9, usedPercent: 7 }] },
      },
      `0000000000000003 ${FILE_ID} 01 0170 02 01 ${FILE_ID} 0000000000000009 07`,
    ],
    [{ type: 'claimContents', peerId: 'x', fileIds: [fileId] }, `0178 01 ${FILE_ID}`],
    [
      {
        type: 'claimSlices',
        fileId,
        written: {
          holders: [{ peerId: 'x', state: 'confirmed' }],
          coding: { needed: 1, slices: [{ fileId, sizeBytes: 9 }] },
        },
      },
      `${FILE_ID} 01 01 01 0178 01 01 ${FILE_ID} 0000000000000009`,
    ],
    [
      {
        type: 'rewriteExtent',
        transactionId: 1,
        extent: 3,
        version: 258,
        written: { holders, coding: { needed: 4, slices: [{ fileId, sizeBytes: 9 }] } },
      },
      `0000000000000001 0000000000000003 0000000000000102 01 ${HOLDERS} 04 01 ${FILE_ID} 0000000000000009`,
    ],
    [
      {
        type: 'setPolicy',
        name: 'p',
        policy: { needed: 4, shards: 6, minCopies: 2, zones: 3, announce: true },
      },
      '0170 0406020301',
    ],
    [
      { type: 'setPolicy', name: 'p', policy: { needed: 1, shards: 3, announce: false } },
      '0170 0103000000',
    ],
    [{ type: 'removePolicy', name: 'p' }, '0170'],
    [
      {
        type: 'pinContent',
        fileId,
        sizeBytes: 9,
        isFolder: true,
        policy: 'p',
        name: 'n',
        written: { holders },
        by: 'y',
        copies: 3,
      },
      `${FILE_ID} 0000000000000009 01 0170 016e 01 00 ${HOLDERS} 0179 03`,
    ],
    [{ type: 'unpinContent', fileId }, FILE_ID],
    [
      { type: 'setContentHash', fileId, sha256: new Uint8Array(32).fill(0xab) },
      `${FILE_ID} ${'ab'.repeat(32)}`,
    ],
    [
      {
        type: 'bringBack',
        items: [
          { place, content: { kind: 'directory', restore: false }, attributes, parents: false },
        ],
        by: 'x',
      },
      `10 0178 01 02 00 ${PLACE} ${ATTRIBUTES}`,
    ],
    [{ type: 'releaseBlocks', heights: [3] }, '01 0000000000000003'],
    [
      {
        type: 'setRetention',
        allMs: 1,
        hourlyMs: 2,
        dailyMs: 3,
        weeklyMs: 4,
        monthlyMs: 5,
        lockMs: 6,
      },
      '0000000000000001 0000000000000002 0000000000000003 0000000000000004 0000000000000005 0000000000000006',
    ],
    [{ type: 'countRunning', ranMs: 9 }, '0000000000000009'],
    [
      { type: 'setExpiry', place, ttlMs: 9, expected: 7 },
      `${PLACE} 0000000000000009 01 ${EXPECTED}`,
    ],
    [{ type: 'expire', entries: [{ directoryId: 3, name: 'n' }] }, '01 0000000000000003 01 6e'],
    [
      {
        type: 'purge',
        fileId: new Uint8Array(2).fill(7),
        by: 'x',
        entries: [{ directoryId: 3, name: 'n' }],
        versions: [4],
      },
      '02 0707 01 78 01 0000000000000003 01 6e 01 0000000000000004',
    ],
    [
      { type: 'describeObject', place, details: Uint8Array.of(1, 2), expected: 9 },
      `01 ${PLACE} 02 0102 0000000000000009`,
    ],
    [
      {
        type: 'copy',
        items: [
          { from: place, to: place, expectedFrom: 7, details: Uint8Array.of(7), parents: true },
        ],
      },
      `00 01 0e ${PLACE} ${PLACE} ${EXPECTED} 01 07`,
    ],
    [
      {
        type: 'put',
        items: [
          {
            place,
            content: { kind: 'file', fileId, sizeBytes: 9, policy: 'p', details: Uint8Array.of(7) },
            attributes,
            parents: true,
            hasImplicitParents: true,
          },
        ],
        closes: false,
      },
      `00 01 00 61 ${PLACE} ${ATTRIBUTES} 01 07 0000000000000009 0170 24 ${FILE_ID}`,
    ],
    [
      { type: 'setPublicAccess', directoryId: 3, hasPublicAcl: true, hasObjectAcls: false },
      '0e 0000000000000003',
    ],
    [
      {
        type: 'setPublicAccess',
        directoryId: 3,
        policy: { text: '{}', grants: [{ action: 'PutObject', pattern: 'a*' }] },
      },
      '01 0000000000000003 02 7b7d 01 01 02 612a',
    ],
    [{ type: 'firstMarker', place: { directoryId: 3, names: ['a'] } }, '0000000000000003 01 01 61'],
    [{ type: 'stackMarker', past: 3, drop: 4 }, '01 0000000000000003 0000000000000004'],
    [
      {
        type: 'removeVersion',
        place,
        expected: 0,
        by: 'x',
        marker: 3,
        heir: 4,
        isLatest: true,
        seen: [{ number: 3, isReplaced: false }],
      },
      `0e ${PLACE} 0000000000000000 0000000000000003 0000000000000004 01 0000000000000003 00 01 78`,
    ],
    [{ type: 'setHistoryKey', id: '01020304' }, '01020304'],
    [{ type: 'seal', secret: new Uint8Array(8).fill(7) }, '07'.repeat(8)],
    [
      {
        type: 'signBlock',
        index: 258,
        signer: 'x',
        root: 'ab'.repeat(32),
        signature: new Uint8Array(64).fill(7),
      },
      `0000000000000102 0178 ${'ab'.repeat(32)} ${'07'.repeat(64)}`,
    ],
  ]
  test.each(cases)('%o', (command, golden) => {
    const encoded = encodeCommand(command)
    const { body } = encoded
    expect(hex(body)).toBe(plain(golden))
    const { decode } = handlerOf(encoded)
    expect(decode(body)).toEqual(command)
    // A missing or an additional byte makes the message invalid.
    const refused = expect.objectContaining({ code: 'INVALID_ARGUMENT' })
    const shorter = body.subarray(0, -1)
    // The last field of this command is a text without a length, so any end is valid.
    if (command.type !== 'openTransaction') {
      expect(() => decode(shorter)).toThrow(refused)
      expect(() => decode(Buffer.concat([body, Buffer.from([0])]))).toThrow(refused)
    }
  })
})

describe('namespace results: golden bytes', () => {
  test('a change', () => {
    const change = { version: 258, directoryId: 5, replaced: true, names: ['a'] }
    const bytes = mkdir.encodeResult(change)
    expect(hex(bytes)).toBe(plain('07 0000000000000102 0000000000000005 01 0161'))
    expect(mkdir.decodeResult(bytes)).toEqual(change)
    const least = mkdir.encodeResult({ version: 258, replaced: false })
    expect(hex(least)).toBe(plain('00 0000000000000102'))
    expect(mkdir.decodeResult(least)).toEqual({ version: 258, replaced: false })
  })

  test('what became of items', () => {
    const items = [
      { version: 258, replaced: false },
      { code: 'ABORTED' as const, message: 'm', hint: '' },
      { code: 'ABORTED' as const, reason: 'DISK_FULL' as const, message: 'm', hint: '' },
    ]
    const bytes = put.encodeResult({ items })
    const failures =
      '80 0741424f52544544 00 016d 00 80 0741424f52544544 094449534b5f46554c4c 016d 00'
    expect(hex(bytes)).toBe(plain(`0000000000000000 03 00 0000000000000102 ${failures}`))
    expect(put.decodeResult(bytes)).toEqual({ items })
  })

  test('numbers', () => {
    expect(hex(prune.encodeResult({ left: 1 }))).toBe('0000000000000001')
    const opened = openTransaction.encodeResult({ transactionId: 1, expiresAtMs: 2 })
    expect(hex(opened)).toBe('00000000000000010000000000000002')
    expect(openTransaction.decodeResult(opened)).toEqual({ transactionId: 1, expiresAtMs: 2 })
    expect(hex(renewTransaction.encodeResult({ expiresAtMs: 2 }))).toBe('0000000000000002')
    expect(hex(closeTransactions.encodeResult({ closed: 1 }))).toBe('0000000000000001')
  })
})

test.each([
  ['an unknown flag of a put', put, '20 00'],
  ['a symlink with holders', put, `00 01 01 08 ${PLACE} ${ATTRIBUTES} 0174`],
  ['more items than one command takes', put, '00 8108'],
  ['an item of an unknown kind', put, `00 01 03 00 ${PLACE} ${ATTRIBUTES}`],
  ['a symlink that is to be restored', put, `00 01 01 04 ${PLACE} ${ATTRIBUTES} 0174`],
  ['more names than a path has', mkdir, `00 0000000000000000 8110 ${ATTRIBUTES}`],
  ['an unknown flag', setAttributes, `20 ${PLACE}`],
] as const)('namespace commands: %s is refused', (_name, { decode }, bytes) => {
  expect(() => decode(Buffer.from(plain(bytes), 'hex'))).toThrow(
    expect.objectContaining({ code: 'INVALID_ARGUMENT' }),
  )
})
