/**
 * Samples of everything that the metadata encodes, found in the sources: nobody has to think of a new record.
 * For packed layouts, the decoder itself says which field comes next, and gets a random value for it.
 */
/// <reference types="vite/types/importMeta.d.ts" />
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { vi } from 'vitest'
import { COMMANDS } from '../../src/metadata/commands/table.js'
import { COMMAND_NUMBERS } from '../../src/metadata/machine/command-numbers.js'
import type { AnyHandler } from '../../src/metadata/machine/index.js'
import { PREFIX } from '../../src/metadata/machine/keys.js'
import { PackedReader, PackedWriter } from '../../src/metadata/machine/packed.js'
import { encodeRecord, type RecordCodec } from '../../src/metadata/machine/state-value.js'
import { seededRandom } from '../support/data.js'
import { protoFields } from '../support/definitions.js'
import { ROOT } from '../support/processes.js'

/** The leaves of a value as texts, by their paths. */
type Fields = Record<string, string>

/** Bytes of a layout with their meaning. Without bytes, a table of numbers. */
export interface Sample {
  of: string
  hex?: string
  fields: Fields
}

interface Layout {
  decode(bytes: Uint8Array): unknown
  encode(value: never): Uint8Array
}

/** Enough for records whose first bytes allow few values. */
const ATTEMPTS = 3_000

const LAYOUTS = new Map<string, Layout>()
for (const handler of COMMANDS as readonly AnyHandler[]) {
  const { tag, decodeResult: decode, encodeResult: encode } = handler
  LAYOUTS.set(`command ${tag}`, handler).set(`result ${tag}`, { decode, encode })
}
const MODULES = import.meta.glob<Record<string, unknown>>('../../src/metadata/**/*.ts', {
  eager: true,
})
for (const exported of Object.values(MODULES)) {
  for (const [name, value] of Object.entries(exported)) {
    if (isRecordCodec(value)) {
      LAYOUTS.set(name, { decode: value.decode, encode: (record) => encodeRecord(value, record) })
    } else if (name.startsWith('decode')) {
      const encode = exported[name.replace('decode', 'encode')]
      if (encode !== undefined) LAYOUTS.set(name, { decode: value, encode } as Layout)
    }
  }
}

const TABLES = new Map<string, Fields>([
  ['prefixes', fieldsOf(PREFIX)],
  ['command numbers', fieldsOf(COMMAND_NUMBERS)],
])
for (const file of readdirSync(join(ROOT, 'protos/dps'), { recursive: true, encoding: 'utf8' })) {
  // The API has a version of its own.
  if (!file.endsWith('.proto') || file.startsWith('api')) continue
  for (const [message, fields] of protoFields(join('protos/dps', file))) {
    const rows = fields.flatMap(({ name, number, type }) => [
      [name, String(number)],
      [`#${number}`, type],
    ])
    TABLES.set(`${file.split(/[/\\]/)[0]}.${message}`, Object.fromEntries(rows))
  }
}

/** Says how this program misreads a sample. Fields may be added and renamed. */
export function misreadings({ of, hex, fields }: Sample): string[] {
  const layout = LAYOUTS.get(of)
  const now = hex === undefined ? TABLES.get(of) : layout && roundTrip(layout, hex)
  if (now === undefined) return [`${of} is gone, or has another layout`]
  return Object.entries(fields)
    .filter(([path, value]) => (path in now || path.startsWith('#')) && now[path] !== value)
    .map(([path, value]) => `${of}: ${path} was ${value}, and is ${now[path]}`)
}

/** Samples with fields that the known ones lack. The same program always gives the same ones. */
export function newSamples(known: readonly Sample[], attempts = ATTEMPTS): Sample[] {
  const seen = new Set(known.flatMap(traitsOf))
  const found: Sample[] = []
  const offer = (sample: Sample) => {
    const before = seen.size
    for (const trait of traitsOf(sample)) seen.add(trait)
    if (seen.size > before) found.push(sample)
  }
  for (const [of, fields] of TABLES) offer({ of, fields })
  for (const [of, layout] of LAYOUTS) {
    for (const hex of inventedBytes(layout, attempts)) {
      const fields = roundTrip(layout, hex)
      if (fields !== undefined) offer({ of, hex, fields })
    }
  }
  return found
}

/** The fields that a sample has, each with its value if that is a flag or one of a few words. */
function traitsOf({ of, fields }: Sample): string[] {
  return Object.entries(fields).map(([path, value]) => {
    return `${of} ${path.replace(/\.\d+/g, '')} ${/\d/.test(value) ? '' : value}`
  })
}

/** Undefined unless the bytes are decoded, and then encoded to the same bytes. */
function roundTrip({ decode, encode }: Layout, hex: string): Fields | undefined {
  try {
    const value = decode(new Uint8Array(Buffer.from(hex, 'hex')))
    return hexOf(encode(value as never)) === hex ? fieldsOf(value) : undefined
  } catch {
    return undefined
  }
}

/** Bytes that the decoder accepts, in hexadecimal digits. None for a decoder of protobuf. */
function inventedBytes({ decode }: Layout, attempts: number): Set<string> {
  const random = seededRandom(1)
  const below = (end: number) => Math.floor(random() * end)
  const text = () => `t${below(100)}`
  const values = {
    // Kinds and layouts are small numbers, and flags may use all bits.
    u8: () => below(2 ** (1 + below(1 + below(8)))),
    u32: () => 1 + below(250),
    u64: () => 1 + below(250),
    i64: () => BigInt(below(250)),
    length: () => below(3),
    bytes: (length: number) => new Uint8Array(length).fill(below(10)),
    text,
    lastText: text,
  }
  const writer = new PackedWriter()
  const spies = Object.entries(values).map(([name, invent]) => {
    const method = name as 'length'
    return vi.spyOn(PackedReader.prototype, method).mockImplementation((size) => {
      const value = invent(size!) as number
      writer[method](value)
      return value
    })
  })
  spies.push(
    vi.spyOn(PackedReader.prototype, 'left', 'get').mockImplementation(() => below(2)),
    vi.spyOn(PackedReader.prototype, 'end').mockReturnValue() as never,
  )
  const accepted = new Set<string>()
  for (let left = attempts; left > 0; left--) {
    writer.at = 0
    try {
      decode(new Uint8Array(0))
      if (writer.at > 0) accepted.add(hexOf(writer.from(0)))
    } catch {
      // The decoder allows no such value.
    }
    if (writer.at === 0 && accepted.size === 0 && attempts - left > 10) break
  }
  for (const spy of spies) spy.mockRestore()
  return accepted
}

function fieldsOf(value: unknown, path = ''): Fields {
  if (value === undefined) return {}
  if (value instanceof Uint8Array) return { [path]: hexOf(value) }
  if (typeof value !== 'object' || value === null) return { [path]: String(value) }
  const parts = Object.entries(value instanceof Map || value instanceof Set ? [...value] : value)
  return Object.assign({}, ...parts.map(([name, part]) => fieldsOf(part, `${path}.${name}`)))
}

function hexOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex')
}

function isRecordCodec(value: unknown): value is RecordCodec<unknown> {
  return ['encode', 'decode', 'bytesMax'].every((name) => name in Object(value))
}
