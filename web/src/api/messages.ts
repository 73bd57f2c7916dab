/**
 * The API's methods and messages in their JSON form. The types come from `protos/dps/api/v1`, and add no code to the app.
 *
 * The node sends every field, also with its default value: `''`, `0`, `false` or `[]`. Only messages and fields that
 * the schema calls `optional` can be missing. So "none" is usually an empty value, and not `undefined`.
 */
import type { DescService, Message, MessageShape } from '@bufbuild/protobuf'
import type { AccessService } from '../../../src/wire/api/dps/api/v1/access_pb'
import type { NodeService } from '../../../src/wire/api/dps/api/v1/api_pb'
import type { ClusterService } from '../../../src/wire/api/dps/api/v1/cluster_pb'
import type { DeviceService } from '../../../src/wire/api/dps/api/v1/devices_pb'
import type { DurabilityService } from '../../../src/wire/api/dps/api/v1/durability_pb'
import type { HistoryService } from '../../../src/wire/api/dps/api/v1/history_pb'
import type { MonitorService } from '../../../src/wire/api/dps/api/v1/monitor_pb'
import type { NamespaceService } from '../../../src/wire/api/dps/api/v1/namespace_pb'
import type { S3Service } from '../../../src/wire/api/dps/api/v1/s3_pb'
import type { VersionsService } from '../../../src/wire/api/dps/api/v1/versions_pb'

type Methods = MethodsOf<'AccessService', typeof AccessService> &
  MethodsOf<'ClusterService', typeof ClusterService> &
  MethodsOf<'DeviceService', typeof DeviceService> &
  MethodsOf<'DurabilityService', typeof DurabilityService> &
  MethodsOf<'HistoryService', typeof HistoryService> &
  MethodsOf<'MonitorService', typeof MonitorService> &
  MethodsOf<'NamespaceService', typeof NamespaceService> &
  MethodsOf<'S3Service', typeof S3Service> &
  MethodsOf<'NodeService', typeof NodeService> &
  MethodsOf<'VersionsService', typeof VersionsService>

type MethodsOf<Name extends string, Service extends DescService> = {
  [M in keyof Service['method'] & string as `${Name}/${Capitalize<M>}`]: Service['method'][M]
}

/** For example `NodeService/Status`. */
type Method = keyof Methods
type OfKind<Kind> = { [M in Method]: Methods[M]['methodKind'] extends Kind ? M : never }[Method]
export type UnaryMethod = OfKind<'unary'>
export type StreamMethod = OfKind<'server_streaming'>

export type Answer<M extends Method> = Json<MessageShape<Methods[M]['output']>>

/** Fields that are left out have their default value. */
export type Question<M extends Method> = Optional<Json<MessageShape<Methods[M]['input']>>>

/** Replaces the types of some fields. For texts of which the schema lists the possible values only in a comment. */
export type Narrowed<T, Fields extends Partial<T>> = Omit<T, keyof Fields> & Fields

/** 64-bit integers are decimal texts, and bytes are in base64. */
type Json<T> = T extends bigint | Uint8Array
  ? string
  : T extends (infer Item)[]
    ? Json<Item>[]
    : T extends Message
      ? { [K in keyof T as Exclude<K, keyof Message | 'event'>]: Json<T[K]> } & EventOf<T>
      : T

/** Each `oneof` of the API has the name `event`. In JSON, its one member is a field of the message. */
type EventOf<T> = T extends { event: infer Event extends { case: unknown; value?: unknown } }
  ? { [Member in Event as Member['case'] & string]?: Json<Member['value']> }
  : unknown

type Optional<T> = T extends (infer Item)[]
  ? readonly Optional<Item>[]
  : T extends object
    ? { [K in keyof T]?: Optional<T[K]> }
    : T
