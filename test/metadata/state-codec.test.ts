// @module-tag slow
/** The codecs of all records and commands. `test/format/fingerprint.test.ts` holds their bytes. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { ENTRIES } from '../../src/metadata/namespace/codec.js'
import { decodeState, encodeState } from '../../src/metadata/state-machine/state-codec.js'
import * as wire from '../../src/wire/state/messages.js'
import { sources } from '../support/architecture.js'
import { STATE_FOLDER, STATE_MESSAGES, stateValues } from '../support/state-values.js'

const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString('hex')
const of = (text: string) => new Uint8Array(Buffer.from(text.replaceAll(' ', ''), 'hex'))
const INVALID = expect.objectContaining({ code: 'INVALID_ARGUMENT' })
const roundTrip = <T>(message: wire.Message<T>, value: T) =>
  decodeState(message, encodeState(message, value))

const attributes = { mode: 0o644, uid: 1000, gid: 0, mtimeNs: -1n }
const place = { directoryId: 258, names: ['a', 'ä'] }

test.each(STATE_MESSAGES)(
  '$name: values round-trip, and stay within their bound',
  ({ type, message }) => {
    const holds = (value: unknown) => {
      const bytes = encodeState(message, value)
      expect(decodeState(message, bytes)).toEqual(value)
      expect(bytes.length).toBeLessThanOrEqual(message.bytesMax(value))
      if (bytes.length > 0)
        expect(() => decodeState(message, bytes.subarray(0, -1))).toThrow(INVALID)
      // Another implementation of protobuf reads the same fields, and writes them in a way that we
      // read.
      expect(decodeState(message, type.encode(type.decode(bytes)).finish())).toEqual(value)
    }
    fc.assert(fc.property(stateValues(type), holds), { numRuns: 30 })
  },
)

test('an entry is encoded as shown in docs/internals/formats.md', () => {
  const entry = {
    kind: 'symlink',
    target: 'ä',
    attributes,
    ctimeNs: 258n,
    version: 300,
    id: 5,
  } as const
  const golden =
    '1223 0a02c3a4 120f 08a403 10e807 21ffffffffffffffff 190201000000000000 20ac02 3005'
  expect(hex(ENTRIES.encode(entry))).toBe(hex(of(golden)))
})

test('a field from a later version is skipped', () => {
  const bytes = Buffer.concat([encodeState(wire.Place, place), of('f807 01')])
  expect(decodeState(wire.Place, bytes)).toEqual(place)
})

test('times before 1970 stay exact, even those that protons alone would alter', () => {
  for (const mtimeNs of [-(2n ** 53n), -(2n ** 60n), -(2n ** 63n)]) {
    expect(roundTrip(wire.Attributes, { ...attributes, mtimeNs }).mtimeNs).toBe(mtimeNs)
  }
})

test('a lone surrogate becomes the replacement character, in strings of any length', () => {
  for (const before of ['', 'a'.repeat(100)]) {
    const { name } = roundTrip(wire.EntryName, { directoryId: 1, name: `${before}\ud800` })
    expect(name).toBe(`${before}\ufffd`)
  }
})

test('decoded bytes are copies', () => {
  const bytes = encodeState(wire.Seal, { secret: new Uint8Array(8) })
  const { secret } = decodeState(wire.Seal, bytes)
  bytes.fill(1)
  expect(secret).toEqual(new Uint8Array(8))
})

test.each([-1, 1.5, Number.NaN, 2 ** 53])('the id %d is not encoded', (directoryId) => {
  expect(() => encodeState(wire.Place, { ...place, directoryId })).toThrow(INVALID)
})

describe('decoding rejects', () => {
  const item = { place, attributes, content: { kind: 'directory' } } as const
  const encoded = <T>(message: wire.Message<T>, value: Partial<T>) =>
    [message as wire.Message<unknown>, encodeState(message, value as T)] as const

  test.each([
    ['a missing message', ...encoded(wire.Mkdir, { place })],
    ['a missing enum', ...encoded(wire.SetWantedRole, { peerId: 'a', incarnation: 1 })],
    ['too many items', ...encoded(wire.Put, { items: Array(1025).fill(item) })],
    ['too many names', ...encoded(wire.Place, { names: Array(2049).fill('a') })],
    ['too large a number', ...encoded(wire.Policy, { shards: 256 })],
    ['too small a number', ...encoded(wire.ForgetNode, { peerId: 'a', incarnation: 0 })],
    ['a short CID', ...encoded(wire.UnpinContent, { fileId: new Uint8Array(35) })],
    ['a short CID in a list', ...encoded(wire.NoteUse, { fileIds: [new Uint8Array(35)] })],
    ['a text against its pattern', ...encoded(wire.SetClusterMode, { mode: 'a\nb' })],
    ['an empty union', wire.PutContent, of('')],
    ['an unknown member of a union', wire.PutContent, of('4a00')],
    ['an unknown value of an enum', wire.LockedFile, of('0809')],
    ['text that is no UTF-8', wire.EntryName, of('1201ff')],
    ['an empty group', wire.Counter, of('7b7c')],
    ['a key that is no string of bytes', ...encoded(wire.CorrectDates, { keys: ['\u0100'] })],
    ['a number beyond 2^53', wire.Counter, of('08 8080808080808010')],
    ['a message that is cut off', wire.FirstMarker, of('0a04 0801')],
    ['a field that reaches beyond its message', wire.FirstMarker, of('0a01 0801')],
  ])('%s', (_name, message, bytes) => {
    expect(() => decodeState(message as wire.Message<unknown>, bytes)).toThrow(INVALID)
  })
})

test('a malformed record counts as corruption', () => {
  expect(() => ENTRIES.decode(of('0a05'))).toThrow(expect.objectContaining({ code: 'DATA_LOSS' }))
})

test('no message has a map, and fields are ordered by number', () => {
  for (const { name, type } of STATE_MESSAGES) {
    const numbers = type.fieldsArray.map(({ id }) => id)
    expect(numbers, name).toEqual(numbers.toSorted((a, b) => a - b))
    expect(
      type.fieldsArray.filter(({ map }) => map),
      name,
    ).toEqual([])
  }
})

test('a limit that refers to a constant matches its value', () => {
  const code = [...sources()].filter(([path]) => path.startsWith('metadata/')).join()
  const protos = readdirSync(STATE_FOLDER).map((name) => readFileSync(join(STATE_FOLDER, name)))
  const limits = [...protos.join().matchAll(/\((?:max|length)\) = (\d+).*; \/\/ ([A-Z_]+)$/gm)]
  expect(limits.length).toBeGreaterThan(20)
  for (const [, limit, name] of limits) {
    const [, factors = ''] = new RegExp(`const ${name} = (.*)`).exec(code) ?? []
    const value = factors
      .replaceAll('_', '')
      .split('*')
      .reduce((all, each) => all * Number(each), 1)
    expect(value, name).toBe(Number(limit))
  }
})
