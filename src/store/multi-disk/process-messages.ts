/**
 * The IPC messages between a host and the process of a pin store. Both run the same program, and the
 * channel keeps their order. See docs/internals/healing.md#the-process-of-a-pin-store.
 */
import { DiskFullError, DpsError, toDpsError } from '../../base/index.js'
import type { Digest } from '../../content/index.js'
import type { LogFields, LogLevel } from '../../observability/index.js'
import type {
  ChunkInfo,
  ChunkPutOptions,
  CorruptChunk,
  NewChunk,
  PartOfChunk,
  ReclaimOptions,
  StoredChunk,
  StoreStats,
} from '../chunks/chunk-store.js'
import { ReadOnlyError } from '../chunks/read-only.js'
import type { DiskMarker } from '../data-dir/disk-list.js'
import type { SharedSpace } from '../data-dir/disk-space.js'
import type { DriveLabel } from './drive-label.js'
import type { DiskCheck, OpenDiskInit } from './open-disk.js'

/** The first message, which the process gets when it is spawned. */
export interface PinProcessSettings {
  /** The folder of the store. */
  pinsAt: string
  memoryBytes: number
  hangAfterMs: number
}

export type StoreListing =
  | { of: 'list'; after?: Digest }
  | { of: 'listStored'; from: number; to: number }
  | { of: 'corruptChunks' }

type Call<Input, Output = void> = { input: Input; output: Output }

/** The calls that the process serves. */
export interface StoreCalls {
  /** Returns once the file system has responded. */
  probe: Call<undefined>
  mark: Call<Omit<DiskMarker, 'id'>, string>
  open: Call<
    OpenDiskInit & { reportsCorruption: boolean },
    DriveLabel & { id: string; exposure: SentError | undefined }
  >
  check: Call<undefined, DiskCheck>
  close: Call<{ erases?: boolean }>
  put: Call<
    { chunks: NewChunk[] } & Pick<ChunkPutOptions, 'isLast' | 'isCache' | 'reserveShare'>,
    { stored: boolean }[]
  >
  barrier: Call<{ maxDelayMs?: number }>
  has: Call<readonly Digest[], boolean[]>
  info: Call<readonly Digest[], (ChunkInfo | undefined)[]>
  get: Call<Digest, StoredChunk | undefined>
  getPart: Call<{ digest: Digest; range: PartOfChunk }, Uint8Array | undefined>
  /** Returns the next page of a listing, which its first call starts. An empty page is the last. */
  page: Call<{ cursor: number; listing: StoreListing }, ChunkInfo[]>
  endListing: Call<number>
  quarantine: Call<{ digest: Digest; reason: string }>
  /** Asks the host which chunks of each batch are garbage. */
  collect: Call<{ digests: Digest[]; erases: boolean }, { chunks: number; bytes: number }>
  reclaim: Call<Omit<ReclaimOptions, 'signal'>, { reclaimedBytes: number }>
  /** Asks the host whenever it may have to pause. */
  recount: Call<undefined, boolean>
  stats: Call<undefined, StoreStats>
  volumeBytes: Call<undefined, number>
}

/** A message from the host. `id` identifies a call. */
export type HostMessage = { id: number } & (
  | { call: keyof StoreCalls; input: unknown; shared: SharedSpace | undefined }
  | { answer: boolean[] }
  | { aborts: true }
)

/** What the process has to say. */
export type StoreEvent =
  | { type: 'ready' }
  | { type: 'result'; id: number; output?: unknown; error?: SentError }
  | { type: 'question'; id: number; chunks: ChunkInfo[] }
  | { type: 'log'; level: Exclude<LogLevel, 'silent'>; fields: LogFields; message: string }
  | { type: 'corruption'; chunk: CorruptChunk }
  | { type: 'diskError'; place: string; digest: Digest | undefined }
  | { type: 'corruptTable'; path: string }

/** The values that the host reads without waiting. Every message from the process updates them. */
export interface MirroredStore {
  problem: SentError | undefined
  corruptVolumes: SentError[]
  unerased: SentError | undefined
  isUnmeasured: boolean
  losses: number
  quarantinedCount: number
  ownSequence: number
}

/** A message from the process. */
export interface StoreMessage {
  event: StoreEvent
  nextSequence: number
  diskBytes: number
  /** Set if an operation on the disk hangs. */
  hang: SentError | undefined
  /** Undefined unless the store is open. */
  store: MirroredStore | undefined
}

/** An error in a form that survives serialization. */
export interface SentError extends Pick<DpsError, 'code' | 'message' | 'exitCode'> {
  reason: DpsError['reason']
  hint: string | undefined
  /** The message of the original error. */
  cause: string | undefined
  isReadOnly: boolean
}

/** Converts a thrown value for sending. */
export function toSentError(thrown: unknown): SentError {
  const { code, message, exitCode, reason, hint, cause } = toDpsError(thrown)
  return {
    code,
    message,
    exitCode,
    reason,
    hint,
    cause: cause instanceof Error ? cause.message : undefined,
    isReadOnly: thrown instanceof ReadOnlyError,
  }
}

/** Restores an error of the store at `path`, including the classes that callers test for. */
export function fromSentError(sent: SentError, path: string): DpsError {
  const { code, message, hint, isReadOnly, ...rest } = sent
  if (isReadOnly) return new ReadOnlyError(path)
  const options = { ...rest, ...(hint !== undefined && { hint }) }
  if (rest.reason === 'DISK_FULL') return new DiskFullError(message, options)
  return new DpsError(code, message, options)
}
