/**
 * Samples of everything that the metadata encodes, found in the sources: nobody has to think of a
 * new record.
 */

import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import fc from 'fast-check'
import { protocolId } from '../../src/base/index.js'
import { COMMANDS } from '../../src/metadata/commands/table.js'
import { decodeState, encodeState } from '../../src/metadata/state-machine/index.js'
import { PREFIX } from '../../src/metadata/state-machine/keys.js'
import { sources } from '../support/architecture.js'
import { protoFields } from '../support/definitions.js'
import { ROOT } from '../support/processes.js'
import { STATE_MESSAGES, STATE_WORDS, stateValues } from '../support/state-values.js'
import { hexOf } from './fixtures.js'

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

/** The ids of the protocols between peers, and the names of their methods. */
const PROTOCOLS = [...CODE.matchAll(/protocolId\('([\w-]+)'\)|'(\/dps\/[\w-]+\/[\d.]+)'/g)].map(
  ([, name, id]) => id ?? protocolId(name!),
)
const METHODS = CODE.match(/const \w*METHOD = (\{[^}]*\}|'.*')/g)!
  .join()
  .match(/(?<=[:=] ')[\w-]+/g)!

/** A row whose name begins with `#` must stay. The others may be renamed. */
const TABLES = new Map<string, Fields>([
  ['prefixes', fieldsOf(PREFIX)],
  ['command numbers', Object.fromEntries(COMMANDS.map(({ type, tag }) => [type, String(tag)]))],
  ['records', Object.fromEntries([...RECORDS].map(([, name, message]) => [name, message]))],
  [
    'commands',
    Object.fromEntries([...MESSAGES].map(([, tag, ...names]) => [`#${tag}`, names.join(' ')])),
  ],
  ['protocols', Object.fromEntries(PROTOCOLS.map((id) => [`#${id}`, 'spoken']))],
  ['methods', Object.fromEntries(METHODS.map((name) => [`#${name}`, 'answered']))],
  ['words', Object.fromEntries(STATE_WORDS.map(([value, word]) => [`#${value}`, word]))],
])
// `buf breaking` ignores our options. A narrower limit refuses old records, and old members refuse
// what a wider one allows.
for (const { name, type } of STATE_MESSAGES) {
  const rows = type.fieldsArray.map(({ id, options = {} }) => {
    const limits = Object.entries(options).filter(([key]) => /min|max|length|pattern/.test(key))
    return [
      `#${id}`,
      limits
        .map((limit) => limit.join(' '))
        .sort()
        .join() || 'unlimited',
    ]
  })
  TABLES.set(`limits.${name}`, Object.fromEntries(rows))
}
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

/** Says how this program misreads a sample. Fields may be added. */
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
