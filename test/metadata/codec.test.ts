import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { COMMANDS, encodeCommand, handlerOf } from '../../src/metadata/commands/table.js'
import * as codec from '../../src/metadata/state-machine/codec.js'
import { configurationOf } from '../../src/raft/index.js'
import type { Outcome, Proposal } from '../../src/wire/state/types.js'

const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString('hex')
const of = (text: string) => new Uint8Array(Buffer.from(text.replaceAll(' ', ''), 'hex'))

const proposal: Proposal = {
  session: 300,
  seq: 7,
  lowest: 5,
  tag: 2,
  version: 1,
  body: of('0a0101'),
}
const mark = {
  level: 1,
  index: 70_000,
  term: 3,
  timeMs: 1_800_000_000_000,
  configuration: configurationOf(['a:1', 'b:1'], ['c:2']),
}

describe('codec: golden bytes', () => {
  const cases: [string, Uint8Array, string][] = [
    ['a proposal', codec.encodeProposal(proposal), '08ac02 1007 1805 2002 2801 3a030a0101'],
    ['a log entry', codec.encodeEntry(258, of('abcd')), '088202 1202abcd'],
    ['an outcome', codec.encodeOutcome({ status: 'done', result: of('beef') }), '0a04 0a02beef'],
    [
      'a refusal',
      codec.encodeOutcome({ status: 'refused', code: 'NOT_FOUND', message: 'x', hint: 'y' }),
      '1211 0a094e4f545f464f554e44 1a0178 220179',
    ],
    ['an unknown session', codec.encodeOutcome({ status: 'unknownSession' }), '1a00'],
    ['a forgotten answer', codec.encodeOutcome({ status: 'forgotten' }), '2200'],
    ['a full window', codec.encodeOutcome({ status: 'tooManyOpen' }), '2a00'],
    [
      'a session',
      codec.SESSIONS.encode({ lowest: 2, highest: 9, activeMs: 1_800_000_000_000 }),
      '0802 1009 1880a0f1c2b134',
    ],
    [
      'a mark',
      codec.encodeMark(mark),
      '10f0a204 1803 2080a0f1c2b134 2a03613a31 2a03623a31 3203633a32 4001',
    ],
    ['openSession', encodeCommand({ type: 'openSession' }).body, ''],
    ['its result', handlerOf({ tag: 1, version: 1 }).encodeResult({ session: 300 }), '08ac02'],
    [
      'expireSessions',
      encodeCommand({ type: 'expireSessions', sessions: [1, 300] }).body,
      '0801 08ac02',
    ],
    ['its result', handlerOf({ tag: 2, version: 1 }).encodeResult({ count: 2 }), '0802'],
    [
      'a forwarded proposal’s target',
      codec.encodeProposeRequest({ clusterId: 'k', to: 'a:1' }),
      '0a016b 1203613a31',
    ],
    [
      'a snapshot’s tail',
      codec.encodeSnapshotTail({ records: 300, digest: of('0102') }),
      '08ac02 12020102',
    ],
  ]
  test.each(cases)('%s', (_name, bytes, golden) => {
    expect(hex(bytes)).toBe(golden.replaceAll(' ', ''))
  })
})

test('codec: values round-trip unchanged', () => {
  expect(codec.decodeProposal(codec.encodeProposal(proposal))).toEqual(proposal)
  const entry = codec.encodeEntry(258, codec.encodeProposal(proposal))
  expect(codec.encodeEntry(258, proposal)).toEqual(entry)
  expect(codec.decodeEntry(entry)).toEqual({ timeMs: 258, proposal })
  const doubted = codec.encodeEntry(258, proposal, { confirmedMs: 7 })
  expect(codec.decodeEntry(doubted)).toEqual({ timeMs: 258, confirmedMs: 7, proposal })
  const estimated = codec.encodeEntry(258, proposal, { confirmedMs: 7, isTimeEstimated: true })
  expect(codec.decodeEntry(estimated)).toMatchObject({ confirmedMs: 7, isTimeEstimated: true })
  expect(codec.decodeMark(codec.encodeMark(mark))).toEqual(mark)
  expect(codec.decodeSnapshotHead(codec.encodeSnapshotHead(mark))).toEqual(mark)
  const outcomes: Outcome[] = [
    { status: 'done', result: of('00') },
    { status: 'refused', code: 'ABORTED', message: 'ä', hint: '' },
    { status: 'unknownSession' },
    { status: 'forgotten' },
    { status: 'tooManyOpen' },
  ]
  for (const outcome of outcomes) {
    expect(codec.decodeOutcome(codec.encodeOutcome(outcome))).toEqual(outcome)
  }
})

describe('codec: rejected input', () => {
  const cases: [string, () => unknown][] = [
    [
      'a proposal that is cut off',
      () => codec.decodeProposal(codec.encodeProposal(proposal).subarray(0, -1)),
    ],
    ['a proposal without a command', () => read({ tag: 0 })],
    ['a number before the first', () => read({ seq: 0, lowest: 0 })],
    ['a lowest number above its own', () => read({ seq: 3, lowest: 4 })],
    ['no lowest number', () => read({ seq: 3, lowest: 0 })],
    ['a number outside of a session', () => read({ session: 0 })],
    ['an outcome of no byte', () => codec.decodeOutcome(new Uint8Array(0))],
    ['an outcome of a newer program', () => codec.decodeOutcome(of('3200'))],
  ]
  const read = (change: object) =>
    codec.decodeProposal(codec.encodeProposal({ ...proposal, ...change }))
  test.each(cases)('%s', (_name, run) => {
    expect(run).toThrow(expect.objectContaining({ code: 'INVALID_ARGUMENT' }))
  })
})

test('codec: arbitrary bytes are either decoded or rejected', () => {
  const decoders = [
    codec.decodeEntry,
    codec.decodeProposal,
    codec.decodeOutcome,
    codec.decodeMark,
    codec.decodeSnapshotHead,
    codec.decodeSnapshotTail,
    codec.decodeProposeRequest,
    ...COMMANDS.map(({ decode }) => decode),
  ]
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 80 }), (bytes) => {
      for (const decode of decoders) {
        try {
          decode(bytes)
        } catch (error) {
          expect(error).toBeInstanceOf(DpsError)
          expect((error as DpsError).code).toBe('INVALID_ARGUMENT')
        }
      }
    }),
  )
})

test('commands: each has a unique name and number, below the numbers used by tests', () => {
  expect(new Set(COMMANDS.map(({ type }) => type)).size).toBe(COMMANDS.length)
  expect(new Set(COMMANDS.map(({ tag }) => tag)).size).toBe(COMMANDS.length)
  for (const { tag } of COMMANDS) expect(tag > 0 && tag < 900).toBe(true)
})

test('commands: an unknown or newer command is reported by name', () => {
  expect(() => handlerOf({ tag: 900, version: 1 })).toThrow('unknown command 900 (version 1)')
  expect(() => handlerOf({ tag: 1, version: 2 })).toThrow('unknown command 1 (version 2)')
})
