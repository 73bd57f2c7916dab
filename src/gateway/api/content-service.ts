/** API methods that publish, fetch, read and pin content by CID. */

import { setMaxListeners } from 'node:events'
import type { CID } from 'multiformats/cid'
import {
  type ContentService,
  DIRECTORY_BYTES_MAX,
  DIRECTORY_ENTRIES_MAX,
  type FetchEvent,
  type FetchRequest,
  type Init,
  type PublishPathsRequest,
} from '../../api-protocol/index.js'
import { DpsError, joinLabel, toDpsError } from '../../base/index.js'
import { parseCid } from '../../content/index.js'
import type {
  CallOptions,
  ContentFiles,
  CopiesControl,
  IpfsControl,
  KeptFolderControl,
  NamespaceFiles,
  PinControl,
} from '../services.js'
import type { ApiCall } from './api-call.js'
import {
  entryFromWire,
  entryToWire,
  eventToWire,
  pinToWire,
  publishBatches,
  publishOptionsFromWire,
  sourcesFromWire,
  timeoutFromWire,
} from './codec.js'
import { requestPath, type ServiceMethods, topFolder } from './methods.js'
import { map, throttleProgress } from './progress.js'
import { LISTING_SIZE, MIB } from './sizes.js'
import type { WholeMachine } from './whole-machine.js'

const SMALL_FILES_MAX = 64
const SMALL_FILE_BYTES_MAX = 32 * 1024

export interface ContentServiceComponents {
  files: ContentFiles
  namespace: Pick<NamespaceFiles, 'hidden'>
  pins: PinControl
  keptFolders: KeptFolderControl
  copies: Pick<CopiesControl, 'failuresToleratedBy' | 'isOnProtectedDisks'>
  /** Control of IPFS publishing. Undefined if this node does not serve public content. */
  ipfs?: IpfsControl | undefined
}

/**
 * Implements the `ContentService`: publishing, fetching, pinning, garbage collection and
 * verification.
 */
export function contentService(
  { files, namespace, pins, keptFolders, copies, ipfs }: ContentServiceComponents,
  machine: WholeMachine,
): ServiceMethods<typeof ContentService> {
  const publishPaths = (
    request: PublishPathsRequest,
    filter: { hidden: boolean } | { unfiltered: true },
    call: ApiCall,
  ) => {
    call.subject = request.options?.label ?? ''
    const events = files.publishPaths(
      sourcesFromWire(request),
      {
        ...publishOptionsFromWire(request.options),
        ...filter,
        recursive: request.recursive,
        ...(request.progressHz > 0 && { total: true }),
      },
      call.options,
    )
    const throttled = throttleProgress(events, request.progressHz)
    return request.batches ? publishBatches(throttled) : map(throttled, eventToWire)
  }
  // Only the owner can call these methods.
  const pathsSize = { requestBytesMax: 16 * MIB, itemsMax: 1_000_000 }
  return {
    publishPaths: {
      verb: 'local',
      size: pathsSize,
      run: (request, call) => publishPaths(request, { unfiltered: true }, call),
    },
    publishFilteredPaths: {
      verb: 'local',
      size: pathsSize,
      run({ paths, hidden }, call) {
        if (paths === undefined)
          throw new DpsError('INVALID_ARGUMENT', 'paths: this field is required')
        return publishPaths(paths, { hidden }, call)
      },
    },
    publishDirectory: {
      verb: 'manage',
      // The options count as one additional item.
      size: {
        requestBytesMax: DIRECTORY_BYTES_MAX,
        itemsMax: DIRECTORY_ENTRIES_MAX + 1,
      },
      run(request, call) {
        const entries = request.entries.map(entryFromWire)
        const options = publishOptionsFromWire(request.options)
        call.subject = options.label ?? ''
        return map(files.publishDirectory(entries, options, call.options), eventToWire)
      },
    },
    fetch: { verb: 'read', run: (request, call) => fetch({ files, namespace }, request, call) },
    readSmallFiles: {
      verb: 'read',
      size: { answerBytes: 4 * MIB },
      async run({ cids, timeoutMs }, call) {
        if (cids.length > SMALL_FILES_MAX) {
          throw new DpsError(
            'INVALID_ARGUMENT',
            `too many files: ${cids.length} (the limit is ${SMALL_FILES_MAX})`,
          )
        }
        const options = { ...timeoutFromWire(timeoutMs), ...call.options }
        setMaxListeners(0, options.signal)
        const read = async (cid: CID) => {
          await namespace.hidden.check(cid, options)
          return { data: await files.readSmall(cid, SMALL_FILE_BYTES_MAX, options) }
        }
        return { files: await Promise.all(cids.map((cid) => parseCid(cid)).map(read)) }
      },
    },
    list: {
      verb: 'read',
      size: LISTING_SIZE,
      async *run({ cid, timeoutMs }, call) {
        const options = { ...timeoutFromWire(timeoutMs), ...call.options }
        const { target, root } = await targetOf({ files, namespace }, cid, options)
        yield* map(files.list(target, { ...options, root }), entryToWire)
      },
    },
    stat: {
      verb: 'read',
      async run({ cid, timeoutMs, maxEntries }, call) {
        const options = { ...timeoutFromWire(timeoutMs), ...call.options }
        const { target, root } = await targetOf({ files, namespace }, cid, options)
        const limits = maxEntries > 0 && { maxEntries }
        const stat = await files.stat(target, { ...options, ...limits, root })
        if (await copies.isOnProtectedDisks(target, call.options)) stat.localBytes = stat.sizeBytes
        const policy = await pins.policyOf(target, call.options)
        if (policy === undefined) return stat
        const failuresTolerated = await copies.failuresToleratedBy(target, call.options)
        return { ...stat, policy, ...(failuresTolerated !== undefined && { failuresTolerated }) }
      },
    },
    listChunks: {
      verb: 'read',
      size: LISTING_SIZE,
      async *run({ cid, timeoutMs }, call) {
        const options = { ...timeoutFromWire(timeoutMs), ...call.options }
        const { target, root } = await targetOf({ files, namespace }, cid, options)
        yield* map(files.chunks(target, { ...options, root }), (chunks) => ({ chunks }))
      },
    },
    offerToIpfs: {
      verb: 'manage',
      async run({ cid }, call) {
        if (ipfs === undefined) {
          throw new DpsError(
            'FAILED_PRECONDITION',
            'this node does not serve public content in its current mode',
            {
              hint: 'change the mode, then restart the node: dps-node config set node.mode hybrid',
            },
          )
        }
        const offered = await ipfs.publish(parseCid(cid), call.options)
        return { cid: offered.toString(), hasGateway: ipfs.isReachable }
      },
    },
    pinAdd: {
      // Anyone can read pinned content.
      verb: 'manage',
      run({ cid, name, ttlMs, timeoutMs, progressHz, maxEntries, policy, follow, force }, call) {
        if (follow !== undefined) {
          if (cid !== '' || policy !== '' || ttlMs > 0)
            throw new DpsError('INVALID_ARGUMENT', 'follow: it excludes cid, policy and ttl_ms')
          call.subject = follow.label
          const request = { ...follow, label: joinLabel(follow), name, timeoutMs, maxEntries }
          const events = files.follow(request, call.options)
          return map(throttleProgress(events, progressHz), eventToWire)
        }
        if (policy !== '' && ttlMs > 0) {
          throw new DpsError('INVALID_ARGUMENT', 'a pin with a policy cannot have an expiry time')
        }
        const pin = {
          ...(name !== '' && { name }),
          ...(ttlMs > 0 && { ttlMs }),
          ...timeoutFromWire(timeoutMs),
          ...(maxEntries > 0 && { maxEntries }),
        }
        const root = parseCid(cid)
        const events =
          policy === ''
            ? files.pinAdd(root, pin, call.options)
            : pins.add(root, { ...pin, policy, ...(force && { force }) }, call.options)
        return map(throttleProgress(events, progressHz), eventToWire)
      },
    },
    pinRemove: {
      verb: 'manage',
      async run({ cid, label, publisher, secret }, call) {
        if (label !== '') {
          call.subject = label
          return await files.unpinName(
            { label: joinLabel({ label, secret }), publisher },
            call.options,
          )
        }
        const root = parseCid(cid)
        const wasClusters = await pins.remove(root, call.options)
        try {
          return await files.withdraw(root, call.options)
        } catch (error) {
          if (!wasClusters || toDpsError(error).code !== 'NOT_FOUND') throw error
        }
        return {}
      },
    },
    pinList: {
      verb: 'read',
      size: LISTING_SIZE,
      async *run({ withEnded }, call) {
        yield* map(files.pins({ ...call.options, withEnded }), pinToWire)
        yield* map(pins.list(call.options), pinToWire)
      },
    },
    keepFolder: {
      verb: 'write',
      run: ({ path }, call) => map(keptFolders.add(path, call.options), (folder) => folder),
    },
    releaseFolder: {
      verb: 'write',
      sources: topFolder,
      paths: requestPath,
      isRecursive: true,
      async run({ path }, call) {
        if (await keptFolders.remove(path, call.options)) return {}
        throw new DpsError('NOT_FOUND', `${path} is not pinned on this node`, {
          hint: 'list the pins with: dps-node pin ls',
        })
      },
    },
    keptFolders: {
      verb: 'read',
      run: async (_, call) => ({ folders: await keptFolders.list(call.options) }),
    },
    collect: {
      verb: 'manage',
      run: (request, call) => map(machine.collect(request, call.options), eventToWire),
    },
    verify: {
      verb: 'manage',
      run({ cid, repair, progressHz }, call) {
        const scope = cid !== '' && { cid: parseCid(cid) }
        const events = machine.verify({ ...scope, repair, ...call.options })
        return map(throttleProgress(events, progressHz), eventToWire)
      },
    },
  }
}

type ContentReaders = Pick<ContentServiceComponents, 'files' | 'namespace'>

async function* fetch(
  { files, namespace }: ContentReaders,
  { cid, timeoutMs, progressHz, maxEntries, outageTimeoutMs, reportsFolder }: FetchRequest,
  call: ApiCall,
): AsyncGenerator<Init<FetchEvent>> {
  const options = { ...timeoutFromWire(timeoutMs), ...call.options }
  const { target, root } = await targetOf({ files, namespace }, cid, options)
  const limits = maxEntries > 0 && { maxEntries }
  const events = files.fetch(
    target,
    { ...options, ...limits, root, outageTimeoutMs, reportsFolder },
    options,
  )
  yield* map(throttleProgress(events, progressHz), eventToWire)
}

/**
 * Resolves `<cid>` or `<cid>/a/path` to its root and target CIDs. Accepts the same prefixes as
 * {@link parseCid}.
 */
async function targetOf(
  { files, namespace }: ContentReaders,
  text: string,
  options: CallOptions,
): Promise<{ target: CID; root: CID }> {
  const [first = '', ...path] = text.replace(/^(?:\/ipfs\/|ipfs:\/\/)/, '').split('/')
  // `<cid>/` is the same as `<cid>`.
  if (path.at(-1) === '') path.pop()
  const root = parseCid(first)
  await namespace.hidden.check(root, options)
  return { root, target: path.length === 0 ? root : await files.resolve(root, path, options) }
}
