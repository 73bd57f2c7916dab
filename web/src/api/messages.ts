/**
 * Types for the API's methods and messages, derived from `protos/dps/api/v1`.
 *
 * A decoded response contains every field, even those with a default value (`''`, `0`, `false` or
 * `[]`). Only nested messages and fields that the schema marks as `optional` can be missing. An
 * absent value is therefore usually empty rather than `undefined`.
 */
import {
  type ApiField,
  type ApiMessage,
  clientMethodsOf,
  fieldsOf,
  wrapped,
} from '../../../src/api-protocol/schema-codec'
import type { ApiMethods, Init } from '../../../src/wire/api/types'

export { fromJson } from '../../../src/api-protocol/schema-codec'

/** Name of an API method, such as `NodeService/Status`. */
type Method = keyof ApiMethods
type OfKind<Kind> = { [M in Method]: ApiMethods[M]['kind'] extends Kind ? M : never }[Method]
export type UnaryMethod = OfKind<'unary'>
export type StreamMethod = OfKind<'server_streaming'>

export type ResponseOf<M extends Method> = ApiMethods[M]['answer']

/** The request message of an API method. Omitted fields take their default values. */
export type RequestOf<M extends Method> = Init<ApiMethods[M]['request']>

/** Returns a method's URL path and the type names of its request and response messages. */
export function methodOf(method: Method) {
  const methods = clientMethodsOf(method.split('/')[0] as Parameters<typeof clientMethodsOf>[0])
  return [...methods.values()].find(({ path }) => path.endsWith(method))!
}

/**
 * Converts a request to the protobuf JSON format. The node accepts plain numbers for 64-bit
 * integers.
 */
export function toJson(type: string, request: object): ApiMessage {
  const message = wrapped(type, request)
  const json: ApiMessage = {}
  for (const field of fieldsOf(type)) {
    const value = message[field.name]
    if (Array.isArray(value)) json[field.name] = value.map((item) => toJsonValue(field, item))
    else if (value !== undefined) json[field.name] = toJsonValue(field, value)
  }
  return json
}

function toJsonValue({ type, isMessage, values, jsonValues }: ApiField, value: unknown): unknown {
  if (isMessage) return toJson(type, value as object)
  // Pass unknown enum values through, so that the node rejects them.
  if (values) return jsonValues![values.indexOf(value as string)] ?? value
  if (type === 'bytes') return btoa(String.fromCharCode(...(value as Uint8Array)))
  return type === 'int64' ? String(value) : value
}
