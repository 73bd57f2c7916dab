/**
 * Describes the API's methods and fields, based on the compact schema that `scripts/api-schema.mjs`
 * generates, and decodes API messages from protobuf JSON. The node, its client and the web app all
 * use this file, so it has no other dependencies.
 */
import { ENUMS, MESSAGES, METHODS } from '../wire/api/schema.js'

export type ApiMessage = Record<string, unknown>

export interface Method {
  /** Full method name, for example `dps.api.v1.NodeService/Status`. */
  readonly path: string
  readonly input: string
  readonly output: string
  readonly isStream: boolean
}

/** Returns the methods of a service, keyed by the names that the client uses for them. */
export function clientMethodsOf(service: keyof typeof METHODS): Map<string, Method> {
  return new Map(
    Object.entries(METHODS[service]).map(([localName, isStream]) => {
      const name = localName[0]!.toUpperCase() + localName.slice(1)
      // `buf lint` allows only these two names for the messages of a method.
      const stem = `${service}${name}Request` in MESSAGES ? service + name : name
      const path = `dps.api.v1.${service}/${name}`
      return [localName, { path, input: `${stem}Request`, output: `${stem}Response`, isStream }]
    }),
  )
}

export interface ApiField {
  readonly name: string
  /** Name of the `oneof` group that the field belongs to, if any. */
  readonly oneof: string | undefined
  /** A scalar type, or the name of a message or an enum. */
  readonly type: string
  readonly isMessage: boolean
  readonly isList: boolean
  /**
   * Whether the enclosing message is only a wrapper for this field. TypeScript code then sees the
   * field's value instead of the message.
   */
  readonly isWrapped: boolean
  /** Default value to use if the field was not sent. */
  readonly fallback: unknown
  readonly number: number
  /**
   * Valid range of an integer field that TypeScript represents as a number. Only `int64`, used for
   * nanoseconds, is a bigint.
   */
  readonly range: readonly [min: number, max: number] | undefined
  /**
   * TypeScript values of an enum field, indexed by enum number. `jsonValues` holds the
   * corresponding JSON names.
   */
  readonly values: readonly string[] | undefined
  readonly jsonValues: readonly string[] | undefined
}

const RANGES: Record<string, ApiField['range']> = {
  uint32: [0, 2 ** 32 - 1],
  uint64: [0, Number.MAX_SAFE_INTEGER],
  sint32: [-(2 ** 31), 2 ** 31 - 1],
  sint64: [-(2 ** 52), 2 ** 52],
}

const NO_BYTES = new Uint8Array(0)
const FALLBACKS: ApiMessage = { string: '', bool: false, double: 0, int64: 0n, bytes: NO_BYTES }

const types = new Map<string, readonly ApiField[]>()

/**
 * Returns the fields of a message type, or an empty list if the type is unknown. The result is
 * cached.
 */
export function fieldsOf(type: string): readonly ApiField[] {
  const known = types.get(type)
  if (known !== undefined) return known
  const fields = (MESSAGES[type] || undefined)?.split(', ').map(readField) ?? []
  types.set(type, fields)
  return fields
}

function readField(text: string): ApiField {
  const [, oneof, name = '', type = '', mark, number] =
    /^(?:(\w+)\.)?(\w+) ([\w.]+)(\S*) (\d+)$/.exec(text)!
  const range = RANGES[type]
  const values = ENUMS[type]?.split(' ')
  const zero = range ? 0 : values ? '' : FALLBACKS[type]
  return {
    name,
    oneof,
    type,
    isMessage: type in MESSAGES,
    isList: mark === '[]',
    isWrapped: mark === '!',
    fallback: mark === '' && oneof === undefined ? zero : undefined,
    number: Number(number),
    range,
    values,
    jsonValues: values?.map((value) =>
      snakeCase(`${type}_${value || 'unspecified'}`).toUpperCase(),
    ),
  }
}

/** Converts a camelCase, PascalCase or kebab-case name to snake_case. */
export function snakeCase(name: string): string {
  return name.replace(/-|(?<=[a-z])(?=[A-Z])/g, '_').toLowerCase()
}

/** Wraps a message if `type` is a wrapper type, and otherwise returns it unchanged. */
export function wrapped(type: string, message: object): ApiMessage {
  const [field] = fieldsOf(type)
  return field?.isWrapped ? { [field.name]: message } : (message as ApiMessage)
}

/** Unwraps a message if `type` is a wrapper type, and otherwise returns it unchanged. */
export function unwrapped(type: string, message: ApiMessage): ApiMessage {
  const [field] = fieldsOf(type)
  if (!field?.isWrapped) return message
  return (message[field.name] as ApiMessage | undefined) ?? emptyOf(fieldsOf(field.type))
}

/** Creates a message in which every field has its default value. Optional fields are left unset. */
export function emptyOf(fields: readonly ApiField[]): ApiMessage {
  const message: ApiMessage = {}
  for (const { name, oneof, isList, fallback } of fields) {
    if (oneof !== undefined) message[oneof] = { case: undefined }
    else if (isList) message[name] = []
    else if (fallback !== undefined) message[name] = fallback
  }
  return message
}

/**
 * Stores a value in a message: selects the `oneof` case, appends to a repeated field, or sets a
 * singular field.
 */
export function putField(message: ApiMessage, field: ApiField, value: unknown): void {
  if (field.oneof !== undefined) message[field.oneof] = { case: field.name, value }
  else if (field.isList) (message[field.name] as unknown[]).push(value)
  else message[field.name] = value
}

/**
 * Decodes a response from protobuf JSON. Missing fields get their defaults. For compatibility with
 * newer nodes, unknown fields are ignored and unknown enum values become empty strings.
 */
export function fromJson(type: string, json: unknown): ApiMessage {
  const fields = fieldsOf(type)
  const message = emptyOf(fields)
  for (const field of fields) {
    const value = (json as ApiMessage)[field.name]
    if (value === undefined || value === null) continue
    for (const item of field.isList ? (value as unknown[]) : [value]) {
      putField(message, field, fromJsonValue(field, item as string))
    }
  }
  return unwrapped(type, message)
}

function fromJsonValue({ type, isMessage, range, values, jsonValues }: ApiField, value: string) {
  if (isMessage) return fromJson(type, value)
  if (values) return values[jsonValues!.indexOf(value)] ?? ''
  // Protobuf JSON encodes 64-bit integers, Infinity and NaN as strings.
  if (range || type === 'double') return Number(value)
  if (type === 'int64') return BigInt(value)
  return type === 'bytes' ? Uint8Array.from(atob(value), (char) => char.charCodeAt(0)) : value
}
