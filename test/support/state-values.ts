/**
 * The messages of `protos/dps/state/v1/` with random values, made from the schema: nobody has to
 * think of a new field.
 */
import { join } from 'node:path'
import fc from 'fast-check'
import protobuf from 'protobufjs'
import * as wire from '../../src/wire/state/messages.js'
import { ROOT } from './processes.js'

const generator = await import(join(ROOT, 'scripts', 'state-codecs.mjs'))

export const STATE_FOLDER = join(ROOT, 'protos/dps/state/v1')

const TYPES: (protobuf.Type | protobuf.Enum)[] = generator.stateTypes(STATE_FOLDER)

/** Each message as protobuf.js has read it, and as we have generated it. */
export const STATE_MESSAGES = TYPES.filter((type) => type instanceof protobuf.Type).map((type) => ({
  name: type.name,
  type,
  message: (wire as Record<string, unknown>)[type.name] as wire.Message<unknown>,
}))

/** Each value of each enum, like `NodeKind 1`, with its word in TypeScript. */
export const STATE_WORDS: [value: string, word: string][] = TYPES.filter(
  (type) => type instanceof protobuf.Enum,
).flatMap((type) =>
  generator
    .wordsOf(type)
    .map(([word, number]: [string, number]) => [`${type.name} ${number}`, word]),
)

/**
 * Values of a message as decoding gives them: a field with `omit_default` is missing, and never has
 * its default.
 */
export function stateValues(type: protobuf.Type | protobuf.Enum): fc.Arbitrary<unknown> {
  if (type instanceof protobuf.Enum) {
    return fc.constantFrom(...generator.wordsOf(type).map(([word]: [string]) => word))
  }
  const fields = type.fieldsArray
  if (type.options?.['(unwrap)']) return fieldValues(fields[0]!)
  const union = type.oneofsArray.find(({ name }) => !name.startsWith('_'))?.name
  if (union === 'value') return fc.oneof(...fields.map(fieldValues))
  if (union !== undefined) {
    const tagged = (field: protobuf.Field) =>
      fieldValues(field).map((value) => ({ ...(value as object), [union]: field.name }))
    return fc.oneof(...fields.map(tagged))
  }
  const requiredKeys = fields
    .filter(({ options }) => !options?.proto3_optional && !options?.['(omit_default)'])
    .map(({ name }) => name)
  const model = Object.fromEntries(fields.map((field) => [field.name, fieldValues(field)]))
  return fc.record(model, { requiredKeys, noNullPrototype: true })
}

function fieldValues(field: protobuf.Field): fc.Arbitrary<unknown> {
  const least = field.options?.['(omit_default)'] ? 1 : 0
  if (!field.repeated) return itemValues(field, least)
  const items = fc.array(itemValues(field, 0), { minLength: least, maxLength: 2 })
  if (!field.options?.['(as_map)']) return items
  return items.map((list) => new Map(list.map((item) => Object.values(item as object) as [0, 0])))
}

function itemValues(field: protobuf.Field, least: number): fc.Arbitrary<unknown> {
  const { '(min)': min = least, '(length)': length, '(pattern)': pattern } = field.options ?? {}
  const max = field.repeated ? undefined : field.options?.['(max)']
  switch (field.type) {
    case 'bool':
      return least > 0 ? fc.constant(true) : fc.boolean()
    case 'uint32':
      return fc.integer({ min, max: max ?? 2 ** 32 - 1 })
    case 'uint64':
      return fc.integer({ min, max: max ?? Number.MAX_SAFE_INTEGER })
    case 'sint64':
      return fc.maxSafeInteger()
    case 'sfixed64':
      return fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n)
    case 'bytes':
      return fc.uint8Array({ minLength: length ?? least, maxLength: length ?? 8 })
    case 'string':
      return pattern
        ? fc.stringMatching(new RegExp(pattern))
        : fc.string({ unit: 'binary', minLength: least, maxLength: 6 })
    default:
      return stateValues(field.resolvedType!)
  }
}
