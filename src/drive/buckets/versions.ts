/**
 * The versions of objects in buckets that keep them. An earlier version is an ordinary past version of the namespace, but
 * doesn't expire. The number of a version is the log index of its put, and that of a delete marker the log index of the removal.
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
import type { CallOptions, ContentHandle, ContentOpenOptions } from '../../read/index.js'
import type { FilesService } from '../../sharing/index.js'
import { type BucketReadOptions, bucketIn, lookUp, namesIn, type StoredObject } from './entries.js'
import { compareKeys } from './folder-keys.js'
import { pageOfFolder } from './list-keys.js'
import { allKeys, NO_ID, type ObjectVersion, onlyVersion, versionsOf } from './version-list.js'

export interface VersionPage {
  items: (ObjectVersion | { prefix: string })[]
  isTruncated: boolean
}

/** How often a removal is tried while others change the same key. */
const ATTEMPTS = 200

export type VersioningStatus = 'Enabled' | 'Suspended'

export interface ListVersionsOptions {
  prefix: string
  delimiter: string
  /** Only versions after this one. Without an id, only keys after this one. */
  after: { key: string; id: string }
  limit: number
}

export interface ObjectVersionsComponents {
  metadata: StateClient
  files: Pick<FilesService, 'open'>
  /** Peer id of this node, which makes the changes. */
  peerId: string
}

export class ObjectVersions {
  readonly #components: ObjectVersionsComponents

  constructor(components: ObjectVersionsComponents) {
    this.#components = components
  }

  /** Undefined if the bucket has never kept versions. */
  async status(
    bucket: string,
    options: BucketReadOptions = {},
  ): Promise<VersioningStatus | undefined> {
    const view = await this.#components.metadata.read(options)
    const { directoryId } = bucketIn(view, bucket)?.info ?? {}
    const versioning = directoryId === undefined ? undefined : versioningOf(view, directoryId)
    return versioning && (versioning.length % 2 === 1 ? 'Enabled' : 'Suspended')
  }

  /** @throws UNIMPLEMENTED for a folder of the drive, FAILED_PRECONDITION if the cluster keeps no past versions */
  async setStatus(
    bucket: string,
    status: VersioningStatus,
    options: CallOptions = {},
  ): Promise<void> {
    const { metadata } = this.#components
    const view = await metadata.read(options)
    const { names, info, hasKeys } = found(bucketIn(view, bucket), bucket)
    if (!hasKeys) {
      throw new DpsError('UNIMPLEMENTED', `${bucket} is a folder, and can't keep versions for ever`)
    }
    if (undoWindows(view).windowMs(info.directoryId!) === 0) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        `the cluster keeps no earlier versions in ${bucket}`,
        {
          hint: `change this first: dps-node trash keep 7d ${names[0]}`,
        },
      )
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

  /** All versions of a key, the newest first. @param options.limit reads only this many past versions */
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

  /** One page of the versions and delete markers of a bucket. @throws NOT_FOUND if there is no such bucket */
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
    const from = after.key > prefix ? after.key : prefix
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
        // The caller may not see all versions.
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

  /** Opens the content of a version. The caller must close it. */
  open(
    { fileId, sizeBytes }: StoredObject,
    options: ContentOpenOptions = {},
  ): Promise<ContentHandle> {
    return this.#components.files.open(cidOfBytes(fileId), options, sizeBytes)
  }

  /**
   * Removes one version for good. If it was the latest one, the version before it takes its place.
   * @throws PERMISSION_DENIED if the version is locked
   */
  async remove(
    bucket: string,
    { key, id }: { key: string; id: string },
    options: CallOptions = {},
  ): Promise<ObjectVersion | undefined> {
    let gone: ObjectVersion | undefined
    // Others may change the versions of this key at the same time.
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      const versions = await this.of(bucket, key, options)
      const at = versions.findIndex((version) => version.id === id)
      if (at === -1) return gone
      try {
        await this.#removeAt(bucket, versions, at, options)
        gone = versions[at]!
        // A version without an id may have hidden an earlier one.
        if (id !== NO_ID) return gone
      } catch (error) {
        if (!['ABORTED', 'ALREADY_EXISTS'].includes(toDpsError(error).code)) throw error
      }
    }
    throw new DpsError('ABORTED', `other programs keep changing the versions of ${key}`)
  }

  /**
   * Adds a delete marker to a key that has no current object.
   *
   * @returns the id of the newest marker. Undefined if another call has just changed the key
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
    // Otherwise the past version expires, and the new marker would end with it.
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
    // The markers that follow a removed object are stacked on those before it.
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
  // A marker without an id can hide an object without an id. Then this object must go, or the marker would stay.
  const isHiding = source.isReplaced && source.number !== heir
  return object !== undefined || isHiding ? { past: source.number } : { marker: source.number }
}

function found<T>(bucket: T | undefined, name: string): T {
  if (bucket !== undefined) return bucket
  throw new DpsError('NOT_FOUND', `there is no bucket ${name}`)
}
