/** Converts between the messages in `protos/dps/metadata/v1/buckets.proto` and the types of this module. */
import { DpsError, decodeMessage, wireBytes } from '../../base/index.js'
import {
  CreateS3Key,
  RemoveS3Key,
  S3KeyRecord as S3KeyRecordWire,
} from '../../wire/metadata/buckets.js'

export interface S3KeyRecord {
  /** The id and the secret of the key, encrypted. */
  sealed: Uint8Array
  /** The programs that use the key see only what is below this path. */
  path: string
  readOnly: boolean
  createdAtMs: number
  /** The peer id of the node through which it was created. */
  issuer?: string
}

export interface CreateS3KeyCommand extends Omit<S3KeyRecord, 'createdAtMs' | 'issuer'> {
  type: 'createS3Key'
  id: string
}

export interface RemoveS3KeyCommand {
  type: 'removeS3Key'
  id: string
}

const ID = /^[A-Z0-9]{16,32}$/
const SEALED_BYTES_MAX = 256
const PATH_BYTES_MAX = 4096

export function encodeS3Key(record: S3KeyRecord): Uint8Array {
  return S3KeyRecordWire.encode({ ...record, sealed: wireBytes(record.sealed) })
}

export function decodeS3Key(bytes: Uint8Array): S3KeyRecord {
  return decodeMessage('access key', () => S3KeyRecordWire.decode(bytes))
}

export function encodeCreate(command: CreateS3KeyCommand): Uint8Array {
  return CreateS3Key.encode({ ...command, sealed: wireBytes(command.sealed) })
}

export function decodeCreate(bytes: Uint8Array): CreateS3KeyCommand {
  const command = decodeMessage('create access key', () => CreateS3Key.decode(bytes))
  const { id, sealed, path } = command
  const isValid =
    ID.test(id) &&
    sealed.byteLength <= SEALED_BYTES_MAX &&
    path.startsWith('/') &&
    Buffer.byteLength(path) <= PATH_BYTES_MAX
  if (!isValid) throw new DpsError('INVALID_ARGUMENT', 'create access key: invalid fields')
  return { type: 'createS3Key', ...command }
}

export function encodeRemove(command: RemoveS3KeyCommand): Uint8Array {
  return RemoveS3Key.encode(command)
}

export function decodeRemove(bytes: Uint8Array): RemoveS3KeyCommand {
  const { id } = decodeMessage('remove access key', () => RemoveS3Key.decode(bytes))
  return { type: 'removeS3Key', id }
}
