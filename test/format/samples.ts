/**
 * Samples of everything that the metadata encodes, found in the sources: nobody has to think of a new record.
 */

import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import fc from 'fast-check'
import { COMMANDS } from '../../src/metadata/commands/table.js'
import { decodeState, encodeState } from '../../src/metadata/machine/index.js'
import { PREFIX } from '../../src/metadata/machine/keys.js'
import { sources } from '../support/architecture.js'
import { protoFields } from '../support/definitions.js'
import { ROOT } from '../support/processes.js'
import { STATE_MESSAGES, stateValues } from '../support/state-values.js'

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
  encode(value: unknown): Uint8Array
  values: fc.Arbitrary<unknown>
}

/** Enough for every field and every member of a union to show up. */
const ATTEMPTS = 200

const LAYOUTS = new Map(
  STATE_MESSAGES.map(({ name, type, message }) => {
    const layout: Layout = {
      values: stateValues(type),
      decode: (bytes) => decodeState(message, bytes),
      encode: (value) => encodeState(message, value),
    }
    return [name, layout]
  }),
)

/** The message of each record, and the messages of each command. */
const CODE = [...sources().values()].join()
const RECORDS = CODE.matchAll(/const (\w+) = recordCodec\(\s*'[^']+',\s*wire\.(\w+)/g)
const MESSAGES = CODE.matchAll(/tag: (\w+),\s+request: wire\.(\w+),(?:\s+result: wire\.(\w+))?/g)

const TABLES = new Map<string, Fields>([
  ['prefixes', fieldsOf(PREFIX)],
  ['command numbers', Object.fromEntries(COMMANDS.map(({ type, tag }) => [type, String(tag)]))],
  ['records', Object.fromEntries([...RECORDS].map(([, name, message]) => [name, message]))],
  [
    'commands',
    Object.fromEntries([...MESSAGES].map(([, tag, ...names]) => [`#${tag}`, names.join(' ')])),
  ],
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
export function newSamples(known: readonly Sample[]): Sample[] {
  const seen = new Set(known.flatMap(traitsOf))
  const found: Sample[] = []
  const offer = (sample: Sample) => {
    const before = seen.size
    for (const trait of traitsOf(sample)) seen.add(trait)
    if (seen.size > before) found.push(sample)
  }
  for (const [of, fields] of TABLES) offer({ of, fields })
  for (const [of, layout] of LAYOUTS) {
    for (const value of fc.sample(layout.values, { seed: 1, numRuns: ATTEMPTS })) {
      offer({ of, hex: hexOf(layout.encode(value)), fields: fieldsOf(value) })
    }
  }
  return found
}

/** The fields that a sample has. Of a table also their values. */
function traitsOf({ of, hex, fields }: Sample): string[] {
  return Object.entries(fields).map(
    ([path, value]) => `${of} ${path.replace(/\.\d+/g, '')} ${hex === undefined ? value : ''}`,
  )
}

/** Undefined unless the bytes are decoded, and then encoded to the same bytes. */
function roundTrip({ decode, encode }: Layout, hex: string): Fields | undefined {
  try {
    const value = decode(new Uint8Array(Buffer.from(hex, 'hex')))
    return hexOf(encode(value)) === hex ? fieldsOf(value) : undefined
  } catch {
    return undefined
  }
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
