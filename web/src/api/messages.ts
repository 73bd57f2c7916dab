/**
 * The API's methods and messages. Their types and fields come from `protos/dps/api/v1`.
 *
 * An answer has every field, also with its default value: `''`, `0`, `false` or `[]`. Only messages and fields that
 * the schema calls `optional` can be missing. So "none" is usually an empty value, and not `undefined`.
 */
import {
  type ApiField,
  type ApiMessage,
  clientMethodsOf,
  fieldsOf,
  wrapped,
} from '../../../src/contract/schema-codec'
import type { ApiMethods, Init } from '../../../src/wire/api/types'

export { fromJson } from '../../../src/contract/schema-codec'

/** For example `NodeService/Status`. */
type Method = keyof ApiMethods
type OfKind<Kind> = { [M in Method]: ApiMethods[M]['kind'] extends Kind ? M : never }[Method]
export type UnaryMethod = OfKind<'unary'>
export type StreamMethod = OfKind<'server_streaming'>

export type Answer<M extends Method> = ApiMethods[M]['answer']

/** Fields that are left out have their default value. */
export type Question<M extends Method> = Init<ApiMethods[M]['request']>

/** Returns the path of a method, and the names of its messages. */
export function methodOf(method: Method) {
  const methods = clientMethodsOf(method.split('/')[0] as Parameters<typeof clientMethodsOf>[0])
  return [...methods.values()].find(({ path }) => path.endsWith(method))!
}

/** Converts a request to protobuf's JSON. The node accepts numbers for its 64-bit integers. */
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
  // The node refuses an unknown value.
  if (values) return jsonValues![values.indexOf(value as string)] ?? value
  if (type === 'bytes') return btoa(String.fromCharCode(...(value as Uint8Array)))
  return type === 'int64' ? String(value) : value
}
