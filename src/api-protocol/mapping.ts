/**
 * Converts between the `@bufbuild/protobuf` representation of messages (bigints, enum numbers,
 * wrapper messages) and the plain representation that the rest of the code uses (numbers, strings,
 * unwrapped messages). The conversion is driven by the schema, so no method needs its own code.
 */
import { DpsError } from '../base/index.js'
import {
  type ApiField,
  type ApiMessage,
  fieldsOf,
  snakeCase,
  unwrapped,
  wrapped,
} from './schema-codec.js'

/**
 * Converts a plain response to its protobuf form. Numbers never cause an error: values such as
 * timers, averages and estimates are rounded and clamped to the range of their field.
 */
export function toWire(type: string, message: object = {}): ApiMessage {
  return mapped(type, wrapped(type, message), valueToWire)
}

/**
 * Converts a protobuf request to its plain form.
 *
 * @throws INVALID_ARGUMENT if an integer can't be represented exactly as a number, or an enum value
 *   is unknown
 */
export function fromWire(type: string, message: object): ApiMessage {
  return unwrapped(type, mapped(type, message as ApiMessage, valueFromWire))
}

type Convert = (field: ApiField, value: unknown) => unknown

function mapped(type: string, source: ApiMessage, convert: Convert): ApiMessage {
  const message: ApiMessage = { $typeName: `dps.api.v1.${type}` }
  const one = (field: ApiField, value: unknown) =>
    field.isMessage ? mapped(field.type, value as ApiMessage, convert) : convert(field, value)
  for (const field of fieldsOf(type)) {
    const { name, oneof } = field
    const value = source[oneof ?? name] ?? field.fallback
    if (oneof !== undefined) {
      const chosen = value as ApiMessage | undefined
      if (chosen?.case === name) message[oneof] = { case: name, value: one(field, chosen.value) }
      else message[oneof] ??= { case: undefined }
    } else if (field.isList) {
      message[name] = ((value ?? []) as unknown[]).map((item) => one(field, item))
    } else if (value !== undefined) message[name] = one(field, value)
  }
  return message
}

function valueToWire({ type, range, values }: ApiField, value: unknown): unknown {
  if (values) return Math.max(0, values.indexOf(value as string))
  if (range === undefined) return value
  const whole = Math.min(Math.max(Math.round(value as number) || 0, range[0]), range[1])
  return type === 'uint64' || type === 'sint64' ? BigInt(whole) : whole
}

function valueFromWire(field: ApiField, value: unknown): unknown {
  if (field.values) return field.values[value as number] ?? refuse(field, value)
  return field.range ? checkedInteger(field, value) : value
}

/**
 * Validates the value of an integer or enum field and returns the number to send on the wire.
 *
 * @throws INVALID_ARGUMENT if the value is not valid for the field
 */
export function checkedInteger(field: ApiField, value: unknown): number {
  const number = field.values?.indexOf(value as string) ?? Number(value)
  const [min, max] = field.range ?? [0, number]
  return Number.isInteger(number) && number >= min && number <= max ? number : refuse(field, value)
}

/**
 * Rejects a JSON request that contains an unknown enum name. Unlike the JSON parser's error, this
 * one lists the valid names.
 *
 * @throws INVALID_ARGUMENT if an enum name is unknown
 */
export function checkJsonEnums(type: string, json: unknown): void {
  for (const field of fieldsOf(type).filter(({ isMessage, values }) => isMessage || values)) {
    const given = [field.name, snakeCase(field.name)].map((name) => Object(json)[name] ?? [])
    for (const value of new Set(given.flat())) {
      if (field.isMessage) checkJsonEnums(field.type, value)
      else if (typeof value === 'string' && !field.jsonValues!.includes(value))
        refuse(field, value, field.jsonValues)
    }
  }
}

function refuse(field: ApiField, value: unknown, values = field.values): never {
  const shown = typeof value === 'string' ? JSON.stringify(value.slice(0, 40)) : value
  const wanted = values
    ? `one of: ${values.slice(1).join(', ')}`
    : `a whole number from ${field.range!.join(' to ')}`
  throw new DpsError('INVALID_ARGUMENT', `${snakeCase(field.name)}: ${shown} is not ${wanted}`)
}
