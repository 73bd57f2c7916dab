/** Converts between API messages and the types of other modules, and validates client input. */

import {
  type Entry,
  fromWire,
  type Init,
  type PinListResponse,
  type PublishEvent,
  type PublishOptions,
  type PublishPathsRequest,
  toWire,
} from '../../api-protocol/index.js'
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
import type {
  AddedEvent,
  PublishEvent as DomainPublishEvent,
  PublishOptions as DomainPublishOptions,
  PublishSource,
} from '../../ingest/index.js'
import type { PinInfo } from '../../read/index.js'

type EventCase<E> = E extends { type: infer Type } ? { case: Type; value: E } : never

/** Wraps an event in the `oneof` case that is named after its type. */
export function eventToWire<E extends { type: string }>(event: E): { event: EventCase<E> } {
  return { event: { case: event.type, value: event } as EventCase<E> }
}

/**
 * Returns an event as a client would receive it, with all defaults filled in. Used by commands that
 * run without a node.
 */
export function asReceived(event: DomainPublishEvent): PublishEvent {
  return fromWire('PublishEvent', toWire('PublishEvent', eventToWire(event))) as never
}

const ADDED_TOGETHER = 256

/**
 * Converts publish events to API messages, batching the `added` events of folder entries to reduce
 * the number of messages.
 */
export async function* publishBatches(
  events: AsyncIterable<DomainPublishEvent>,
): AsyncGenerator<Init<PublishEvent>> {
  let added: AddedEvent[] = []
  for await (const event of events) {
    if (event.type === 'added') {
      added.push(event)
      // Send a root, whose name has no slash, immediately, because the next event may take a long
      // time.
      if (event.name.includes('/') && added.length < ADDED_TOGETHER) continue
    }
    if (added.length > 0) {
      yield { event: { case: 'addedBatch', value: { added } } }
      added = []
    }
    if (event.type !== 'added') yield eventToWire(event)
  }
}

/**
 * Converts a directory entry to its API message. Names and link targets that are not valid text are
 * also sent as raw bytes.
 */
export function entryToWire(entry: DirectoryEntry): Init<Entry> {
  const { kind } = entry
  const name = readableName(entry.name)
  const nameBytes = isText(entry.name) ? {} : { nameBytes: bytesOfName(entry.name) }
  if (kind === 'symlink') {
    const target = readableName(entry.target)
    const targetBytes = isText(entry.target) ? {} : { targetBytes: bytesOfName(entry.target) }
    return { name, kind, target, ...nameBytes, ...targetBytes }
  }
  const { cid, sizeBytes } = entry
  return { name, kind, cid: formatCid(cid), sizeBytes, ...nameBytes }
}

/** Converts a pin to its API message, with times in ISO 8601. */
export function pinToWire(pin: PinInfo & { policy?: string }): PinListResponse {
  const { cid, name, kind, sizeBytes, createdAt, expiresAt, policy = '' } = pin
  const { state = 'pinned', label = '', publisher = '', copies = 0, copiesWanted = 0 } = pin
  return {
    cid: formatCid(cid),
    name,
    kind,
    sizeBytes,
    policy,
    state,
    label,
    publisher,
    copies,
    ...(pin.secondHandCopies && { secondHandCopies: pin.secondHandCopies }),
    copiesWanted,
    ...(pin.named && { named: pin.named }),
    isIncomplete: pin.isIncomplete === true,
    createdAt: new Date(createdAt).toISOString(),
    expiresAt: expiresAt === undefined ? '' : new Date(expiresAt).toISOString(),
  }
}

/**
 * Converts an API message to a directory entry. The name and link target are validated later, when
 * the directory is created.
 */
export function entryFromWire(entry: Entry): DirectoryEntry {
  const { kind } = entry
  const name = entry.nameBytes === undefined ? entry.name : nameOfBytes(entry.nameBytes)
  const target = entry.targetBytes === undefined ? entry.target : nameOfBytes(entry.targetBytes)
  if (kind === 'symlink') return { name, kind, target, sizeBytes: 0 }
  if (kind !== '') return { name, kind, cid: parseCid(entry.cid), sizeBytes: entry.sizeBytes }
  throw new DpsError('INVALID_ARGUMENT', `entry ${JSON.stringify(name)}: the kind is missing`)
}

/**
 * Converts the publish options of a request. Zero and empty values are omitted, so that the
 * defaults apply.
 */
export function publishOptionsFromWire(options: PublishOptions | undefined): DomainPublishOptions {
  if (options === undefined) return {}
  const { chunkSizeBytes, chunker, onlyHash, noPin, replicate, ttlMs, name, forceRead } = options
  const { label, clearsReplicate, clearsTtl, friends, isPart } = options
  return {
    ...(chunkSizeBytes > 0 && { chunkSizeBytes }),
    ...(chunker !== '' && { chunker }),
    onlyHash,
    noPin,
    ...(isPart && { noPin: true, isPart }),
    ...(replicate > 0 && { replicate }),
    ...(friends.length > 0 && { friends }),
    ...(ttlMs > 0 && { ttlMs }),
    ...(name !== '' && { name }),
    ...(forceRead && { forceRead }),
    ...(label !== '' && { label, clearsReplicate, clearsTtl }),
  }
}

/** Parses the `chunker` parameter of an HTTP route. */
export function chunkerFromWire(chunker: string): 'fixed' | 'fastcdc' {
  if (chunker === 'fixed' || chunker === 'fastcdc') return chunker
  throw new DpsError(
    'INVALID_ARGUMENT',
    `invalid chunker ${JSON.stringify(chunker)}: expected fixed or fastcdc`,
  )
}

/**
 * Returns the local paths that a request asks to publish.
 *
 * @throws INVALID_ARGUMENT if there are none
 */
export function sourcesFromWire(request: PublishPathsRequest): PublishSource[] {
  if (request.sources.length === 0) {
    throw new DpsError('INVALID_ARGUMENT', 'sources: at least one path is required')
  }
  return request.sources.map(({ path, dev, ino }) => ({ path, dev, ino }))
}

/**
 * Converts a request's timeout into an option. Zero is omitted, so that the service's default
 * applies.
 */
export function timeoutFromWire(timeoutMs: number): { timeoutMs?: number } {
  return timeoutMs > 0 ? { timeoutMs } : {}
}
