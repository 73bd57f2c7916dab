/**
 * Object versions in versioned buckets. An earlier version is an ordinary past version in the
 * namespace, except that it does not expire. The ID of a version is the log index of the put that
 * created it, and the ID of a delete marker is the log index of the deletion.
 */
import { DpsError, toDpsError } from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import {
  isKeptVersion,
  pastVersionOf,
  ROOT_DIRECTORY,
  S3_VERSIONS_ATTRIBUTE,
  type StateClient,
  undoWindows,
  versioningOf,
} from '../../metadata/index.js'
import type { FilesService } from '../../publishing/index.js'
import type { CallOptions, ContentHandle, ContentOpenOptions } from '../../read/index.js'
import { type BucketReadOptions, bucketIn, lookUp, namesIn, type StoredObject } from './entries.js'
import { compareKeys } from './folder-keys.js'
import { pageOfFolder } from './list-keys.js'
import { allKeys, NO_ID, type ObjectVersion, onlyVersion, versionsOf } from './version-list.js'

export interface VersionPage {
  items: (ObjectVersion | { prefix: string })[]
  isTruncated: boolean
}

/**
 * Maximum number of attempts to delete a version while the same key is being modified concurrently.
 */
const ATTEMPTS = 200

export type VersioningStatus = 'Enabled' | 'Suspended'

export interface ListVersionsOptions {
  prefix: string
  delimiter: string
  /**
   * Limits the listing to versions after this one. If `id` is empty, the listing starts at the next
   * key.
   */
  after: { key: string; id: string }
  limit: number
}

export interface ObjectVersionsComponents {
  metadata: StateClient
  files: Pick<FilesService, 'open'>
  /** Peer ID of this node, which is recorded as the author of the changes. */
  peerId: string
}

/**
 * Implements S3 versioning: enables or suspends it for a bucket, and lists, opens and deletes
 * object versions and delete markers.
 */
export class ObjectVersions {
  readonly #components: ObjectVersionsComponents

  constructor(components: ObjectVersionsComponents) {
    this.#components = components
  }

  /**
   * Returns a bucket's versioning status, or undefined if versioning has never been configured for
   * it.
   */
  async status(
    bucket: string,
    options: BucketReadOptions = {},
  ): Promise<VersioningStatus | undefined> {
    const view = await this.#components.metadata.read(options)
    const { directoryId } = bucketIn(view, bucket)?.info ?? {}
    const versioning = directoryId === undefined ? undefined : versioningOf(view, directoryId)
    return versioning && (versioning.length % 2 === 1 ? 'Enabled' : 'Suspended')
  }

  /**
   * Enables or suspends versioning for a bucket. Does nothing if the bucket already has that
   * status.
   *
   * @throws UNIMPLEMENTED if the bucket is a folder of the drive, FAILED_PRECONDITION if version
   *   history is disabled for the bucket
   */
  async setStatus(
    bucket: string,
    status: VersioningStatus,
    options: CallOptions = {},
  ): Promise<void> {
    const { metadata } = this.#components
    const view = await metadata.read(options)
    const { names, info, hasKeys } = found(bucketIn(view, bucket), bucket)
    if (!hasKeys) {
      throw new DpsError(
        'UNIMPLEMENTED',
        `${bucket} is a folder of the drive, so it does not support S3 versioning`,
      )
    }
    if (undoWindows(view).windowMs(info.directoryId!) === 0) {
      throw new DpsError('FAILED_PRECONDITION', `version history is turned off for ${bucket}`, {
        hint: `turn it on first: dps-node trash keep 7d ${names[0]}`,
      })
    }
    const before = versioningOf(view, info.directoryId!) ?? []
    const { appliedIndex: now } = view
    const isEnabled = before.length % 2 === 1
    if (before.length > 0 && isEnabled === (status === 'Enabled')) return
    const switches = before.length === 0 && status === 'Suspended' ? [now, now] : [...before, now]
    const value = Buffer.from(switches.join())
    const place = { directoryId: ROOT_DIRECTORY, names }
    const name = S3_VERSIONS_ATTRIBUTE
    await metadata.execute({ type: 'setUserAttribute', place, name, value }, options)
  }

  /**
   * Returns all versions and delete markers of a key, newest first.
   *
   * @param options.limit maximum number of past versions to read
   */
  async of(
    bucket: string,
    key: string,
    { limit, ...options }: BucketReadOptions & { limit?: number } = {},
  ): Promise<ObjectVersion[]> {
    const view = await this.#components.metadata.read(options)
    const { info, hasKeys } = found(bucketIn(view, bucket), bucket)
    if (hasKeys) return versionsOf(view, info.directoryId!, key, { ...options, limit })
    const file = key.endsWith('/') ? undefined : lookUp(view, namesIn(view, bucket, key))
    return file?.kind === 'file' ? [onlyVersion(key, file)] : []
  }

  /**
   * Returns one page of a bucket's versions and delete markers.
   *
   * @throws NOT_FOUND if the bucket does not exist
   */
  async list(
    bucket: string,
    { prefix, delimiter, after, limit }: ListVersionsOptions,
    options: CallOptions = {},
  ): Promise<VersionPage> {
    const view = await this.#components.metadata.read(options)
    const { info, hasKeys } = found(bucketIn(view, bucket), bucket)
    const { directoryId } = info
    if (!hasKeys) {
      const list = { prefix, delimiter, after: after.key, limit }
      const page = await pageOfFolder(view, directoryId!, list, options)
      const items = page.items.map(({ key, info }) =>
        info ? onlyVersion(key, info) : { prefix: key },
      )
      return { items, isTruncated: page.isTruncated }
    }
    const items: VersionPage['items'] = []
    const from = compareKeys(after.key, prefix) > 0 ? after.key : prefix
    let last = after.key
    for await (const key of allKeys(view, directoryId!, from, options)) {
      if (!key.startsWith(prefix)) {
        if (compareKeys(key, prefix) > 0) break
        continue
      }
      const cut = delimiter === '' ? -1 : key.indexOf(delimiter, prefix.length)
      if (cut !== -1) {
        const common = key.slice(0, cut + delimiter.length)
        if (common === last || compareKeys(common, after.key) <= 0) continue
        // Skip the key if all of its versions are hidden from the caller.
        if (options.caller && (await versionsOf(view, directoryId!, key, options)).length === 0)
          continue
        if (items.length === limit) return { items, isTruncated: true }
        items.push({ prefix: common })
        last = common
        continue
      }
      if (key === after.key && after.id === '') continue
      const versions = await versionsOf(view, directoryId!, key, options)
      const seen = key === after.key ? versions.findIndex(({ id }) => id === after.id) + 1 : 0
      for (const version of versions.slice(seen)) {
        if (items.length === limit) return { items, isTruncated: true }
        items.push(version)
      }
    }
    return { items, isTruncated: false }
  }

  /** Opens a version's data for reading. The caller must close the handle. */
  open(
    { fileId, sizeBytes }: StoredObject,
    options: ContentOpenOptions = {},
  ): Promise<ContentHandle> {
    return this.#components.files.open(cidOfBytes(fileId), options, sizeBytes)
  }

  /**
   * Permanently deletes one version or delete marker. If it was the latest version, the previous
   * one becomes current.
   *
   * @throws PERMISSION_DENIED if the version is locked
   */
  async remove(
    bucket: string,
    { key, id }: { key: string; id: string },
    options: CallOptions = {},
  ): Promise<ObjectVersion | undefined> {
    let gone: ObjectVersion | undefined
    // Retry on conflicts, because other clients may be changing this key's versions concurrently.
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      const versions = await this.of(bucket, key, options)
      const at = versions.findIndex((version) => version.id === id)
      if (at === -1) return gone
      try {
        await this.#removeAt(bucket, versions, at, options)
        gone = versions[at]!
        // A version without an ID may have been hiding an earlier one, which must be deleted too.
        if (id !== NO_ID) return gone
      } catch (error) {
        if (!['ABORTED', 'ALREADY_EXISTS'].includes(toDpsError(error).code)) throw error
      }
    }
    throw new DpsError(
      'ABORTED',
      `could not delete the version because other clients keep modifying ${key}`,
    )
  }

  /**
   * Adds a delete marker to a key that has no current object.
   *
   * @returns the ID of the newest delete marker, or undefined if the key was modified concurrently
   */
  async addMarker(
    bucket: string,
    key: string,
    options: CallOptions = {},
  ): Promise<string | undefined> {
    const versions = await this.of(bucket, key, options)
    const { source, id, object } = versions[0] ?? {}
    if (object !== undefined) return undefined
    const { metadata } = this.#components
    const view = await metadata.read({ ...options, stale: true })
    const past = source && pastVersionOf(view, source.number)
    // Stack a marker only on a past version that is retained. Any other past version expires, and
    // would take the new marker with it.
    const isKept = past !== undefined && isKeptVersion(versioningOf(view, past.directoryId), past)
    if (source !== undefined && (source.isReplaced || !isKept)) return id
    const place = { directoryId: ROOT_DIRECTORY, names: namesIn(view, bucket, key) }
    const command =
      source === undefined
        ? { type: 'firstMarker' as const, place }
        : { type: 'stackMarker' as const, past: source.number }
    try {
      return String((await metadata.execute(command, options)).newest)
    } catch (error) {
      if (toDpsError(error).code !== 'ABORTED') throw error
      return undefined
    }
  }

  async #removeAt(
    bucket: string,
    versions: readonly ObjectVersion[],
    at: number,
    options: CallOptions,
  ): Promise<void> {
    const { metadata, peerId: by } = this.#components
    const { key, isLatest, object, source, stackedAt } = versions[at]!
    if (stackedAt !== undefined) {
      await metadata.execute(
        { type: 'stackMarker', past: source!.number, drop: stackedAt },
        options,
      )
      return
    }
    const [current] = versions
    const near = versions.slice(Math.max(0, at - 1), at + 2)
    const next = versions[at + 1]
    // When an object is deleted, the delete markers after it are stacked onto the markers before
    // it.
    const heir = object !== undefined && !isLatest ? next?.source?.number : next?.past
    const view = await metadata.read({ ...options, stale: true })
    const { names } = found(bucketIn(view, bucket), bucket)
    await metadata.execute(
      {
        type: 'removeVersion',
        place: { directoryId: ROOT_DIRECTORY, names: [...names, key] },
        expected: current?.source === undefined ? current!.object!.version : 0,
        seen: near.flatMap(({ source }) => source ?? []),
        ...removalOf(versions[at]!, heir),
        ...(heir !== undefined && { heir }),
        isLatest,
        by,
      },
      options,
    )
  }
}

function removalOf({ object, source }: ObjectVersion, heir: number | undefined) {
  if (source === undefined) return {}
  // A delete marker without an ID can hide an object without an ID. That object must then be
  // deleted, or the marker would remain.
  const isHiding = source.isReplaced && source.number !== heir
  return object !== undefined || isHiding ? { past: source.number } : { marker: source.number }
}

function found<T>(bucket: T | undefined, name: string): T {
  if (bucket !== undefined) return bucket
  throw new DpsError('NOT_FOUND', `bucket ${name} does not exist`)
}
