/**
 * Converts between the API's messages and the types of other modules, and validates what clients
 * send.
 */
import { create } from '@bufbuild/protobuf'
import { DpsError } from '../../base/index.js'
import {
  bytesOfName,
  type DirectoryEntry,
  formatCid,
  isText,
  nameOfBytes,
  parseCid,
  readableName,
} from '../../content/index.js'
import {
  type CollectEvent,
  CollectEventSchema,
  type Entry,
  EntrySchema,
  type FetchEvent,
  FetchEventSchema,
  type Pin,
  PinSchema,
  type PublishEvent,
  PublishEventSchema,
  type PublishOptions,
  type PublishPathsRequest,
  type VerifyEvent,
  VerifyEventSchema,
} from '../../contract/index.js'
import type {
  CollectEvent as DomainCollectEvent,
  VerifyEvent as DomainVerifyEvent,
} from '../../healing/index.js'
import type {
  AddedEvent,
  PublishEvent as DomainPublishEvent,
  PublishOptions as DomainPublishOptions,
  PublishSource,
} from '../../ingest/index.js'
import type { FetchEvent as DomainFetchEvent, PinInfo } from '../../read/index.js'

export function publishEventToWire(event: DomainPublishEvent): PublishEvent {
  return create(PublishEventSchema, { event: eventCase(event) })
}

type EventCase<E> = E extends { type: infer Type } ? { case: Type; value: E } : never

/** An event as the member of a `oneof` that is named like its type. */
export function eventCase<E extends { type: string }>(event: E): EventCase<E> {
  return { case: event.type, value: event } as EventCase<E>
}

const ADDED_TOGETHER = 256

/** Joins the `added` events of what is in folders, so that they need fewer messages. */
export async function* publishBatches(
  events: AsyncIterable<DomainPublishEvent>,
): AsyncGenerator<PublishEvent> {
  let added: AddedEvent[] = []
  for await (const event of events) {
    if (event.type === 'added') {
      added.push(event)
      // A root has no slash in its name. It is sent at once, because the next event can take long.
      if (event.name.includes('/') && added.length < ADDED_TOGETHER) continue
    }
    if (added.length > 0) {
      yield create(PublishEventSchema, { event: { case: 'addedBatch', value: { added } } })
      added = []
    }
    if (event.type !== 'added') yield publishEventToWire(event)
  }
}

export function fetchEventToWire(event: DomainFetchEvent): FetchEvent {
  return create(FetchEventSchema, { event: eventCase(event) })
}

export function collectEventToWire(event: DomainCollectEvent): CollectEvent {
  return create(CollectEventSchema, { event: eventCase(event) })
}

export function verifyEventToWire(event: DomainVerifyEvent): VerifyEvent {
  return create(VerifyEventSchema, { event: eventCase(event) })
}

export function entryToWire(entry: DirectoryEntry): Entry {
  const { kind } = entry
  const name = readableName(entry.name)
  const nameBytes = isText(entry.name) ? {} : { nameBytes: bytesOfName(entry.name) }
  if (kind === 'symlink') {
    const target = readableName(entry.target)
    const targetBytes = isText(entry.target) ? {} : { targetBytes: bytesOfName(entry.target) }
    return create(EntrySchema, { name, kind, target, ...nameBytes, ...targetBytes })
  }
  const { cid, sizeBytes } = entry
  return create(EntrySchema, { name, kind, cid: formatCid(cid), sizeBytes, ...nameBytes })
}

export function pinToWire(pin: PinInfo & { policy?: string }): Pin {
  const { cid, name, kind, sizeBytes, createdAt, expiresAt, policy = '' } = pin
  return create(PinSchema, {
    cid: formatCid(cid),
    name,
    kind,
    sizeBytes,
    policy,
    createdAt: new Date(createdAt).toISOString(),
    expiresAt: expiresAt === undefined ? '' : new Date(expiresAt).toISOString(),
  })
}

/** Names and targets are validated later, when the directory is created. */
export function entryFromWire(entry: Entry): DirectoryEntry {
  const { kind } = entry
  const name = entry.nameBytes === undefined ? entry.name : nameOfBytes(entry.nameBytes)
  const target = entry.targetBytes === undefined ? entry.target : nameOfBytes(entry.targetBytes)
  switch (kind) {
    case 'symlink':
      return { name, kind, target, sizeBytes: 0 }
    case 'file':
    case 'directory':
      return {
        name,
        kind,
        cid: parseCid(entry.cid),
        sizeBytes: sizeFromWire(entry.sizeBytes, 'size_bytes'),
      }
    default:
      throw new DpsError(
        'INVALID_ARGUMENT',
        `entry ${JSON.stringify(name)}: kind ${JSON.stringify(kind)} is not file, directory or symlink`,
      )
  }
}

export function publishOptionsFromWire(options: PublishOptions | undefined): DomainPublishOptions {
  if (options === undefined) return {}
  const { chunkSizeBytes, chunker, onlyHash, noPin, replicate, name, forceRead } = options
  const ttlMs = sizeFromWire(options.ttlMs, 'ttl_ms')
  return {
    ...(chunkSizeBytes > 0 && { chunkSizeBytes }),
    ...(chunker !== '' && { chunker: chunkerFromWire(chunker) }),
    onlyHash,
    noPin,
    ...(replicate > 0 && { replicate }),
    ...(ttlMs > 0 && { ttlMs }),
    ...(name !== '' && { name }),
    ...(forceRead && { forceRead }),
  }
}

export function chunkerFromWire(chunker: string): 'fixed' | 'fastcdc' {
  if (chunker === 'fixed' || chunker === 'fastcdc') return chunker
  throw new DpsError(
    'INVALID_ARGUMENT',
    `chunker ${JSON.stringify(chunker)} is neither fixed nor fastcdc`,
  )
}

export function sourcesFromWire(request: PublishPathsRequest): PublishSource[] {
  if (request.sources.length === 0) {
    throw new DpsError('INVALID_ARGUMENT', 'sources: at least one path is needed')
  }
  return request.sources.map(({ path, dev, ino }) => ({ path, dev, ino }))
}

/** Zero means the default of the service. */
export function maxEntriesFromWire(maxEntries: number): { maxEntries?: number } {
  const checked = sizeFromWire(maxEntries, 'max_entries')
  return checked > 0 ? { maxEntries: checked } : {}
}

export function timeoutFromWire(timeoutMs: number): { timeoutMs?: number } {
  const checked = sizeFromWire(timeoutMs, 'timeout_ms')
  return checked > 0 ? { timeoutMs: checked } : {}
}

/**
 * Checks a size or duration. They are sent as doubles, which are exact up to 53 bits but can also
 * be NaN or negative.
 */
export function sizeFromWire(value: number, field: string): number {
  if (Number.isSafeInteger(value) && value >= 0) return value
  throw new DpsError('INVALID_ARGUMENT', `${field}: ${value} is not a whole number of 0 or more`)
}
