/** API methods that read and change files and folders by path. */

import type { NamespaceService } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import { parseCid } from '../../content/index.js'
import { isInScope } from '../../metadata/index.js'
import type { CopiesControl, NamespaceFiles, QuotaControl } from '../services.js'
import { eventToWire } from './codec.js'
import { requestPath, type ServiceMethods, topFolder } from './methods.js'
import {
  attributesFromWire,
  listedToWire,
  pathEntryToWire,
  putOptionsFromWire,
  versionFromWire,
} from './namespace-codec.js'
import { map, throttleProgress } from './progress.js'
import { KIB, LISTING_SIZE } from './sizes.js'

/** Default limit on the number of search results. Users don't read longer lists. */
const SEARCH_RESULTS = 1000

export interface NamespaceServiceComponents {
  namespace: NamespaceFiles
  quotas: QuotaControl
  copies: Pick<CopiesControl, 'failuresToleratedBy'>
}

/**
 * Implements the `NamespaceService`: path operations, listings, search, quotas, stars and the
 * change feed.
 */
export function namespaceService({
  namespace,
  quotas,
  copies,
}: NamespaceServiceComponents): ServiceMethods<typeof NamespaceService> {
  return {
    putPath: {
      verb: 'local',
      paths: requestPath,
      audit: 'stepwise',
      async *run(request, call) {
        const { path, dev = '', ino = '' } = request.source ?? { path: '' }
        const options = { ...putOptionsFromWire(request), since: request.since }
        const source = { path, dev, ino }
        const events = namespace.putPath(source, request.path, options, call.options)
        yield* map(throttleProgress(events, request.progressHz), eventToWire)
      },
    },
    mkdir: {
      verb: 'write',
      paths: requestPath,
      run({ path, parents, ttlMs, ...given }, call) {
        const options = {
          parents,
          attributes: attributesFromWire(given),
          ...(ttlMs !== 0 && { ttlMs }),
        }
        return namespace.mkdir(path, options, call.options)
      },
    },
    symlink: {
      verb: 'write',
      paths: requestPath,
      run({ path, target, version, since, ...given }, call) {
        const attributes = attributesFromWire(given)
        const options = { attributes, since, ...versionFromWire(version) }
        return namespace.symlink(target, path, options, call.options)
      },
    },
    move: {
      verb: 'write',
      paths: ({ from, to }) => [from, to],
      run({ from, to, exactly, versionFrom, versionTo }, call) {
        call.outlivesRights = true
        return namespace.move(from, to, { exactly, versionFrom, versionTo }, call.options)
      },
    },
    settleConflict: {
      verb: 'write',
      paths: ({ path, kept, others }) => [
        path,
        kept?.path ?? path,
        ...others.map((each) => each.path),
      ],
      run({ path, kept, others }, call) {
        if (kept === undefined)
          throw new DpsError('INVALID_ARGUMENT', 'specify which entry to keep')
        call.outlivesRights = true
        return namespace.settleConflict(path, { kept, others }, call.options)
      },
    },
    setQuota: {
      verb: 'manage',
      paths: requestPath,
      async run({ path, limitBytes, version }, call) {
        const options = { ...versionFromWire(version), ...call.options }
        await quotas.set(path, limitBytes, options)
        return {}
      },
    },
    cancelUploads: {
      verb: 'write',
      paths: requestPath,
      isRecursive: true,
      audit: 'stepwise',
      run: async ({ path }, { options }) => ({
        uploads: await quotas.cancelUploads(path, options),
      }),
    },
    listQuotas: {
      verb: 'read',
      paths: topFolder,
      isScoped: true,
      run: async (_, { options, scope }) => ({
        quotas: (await quotas.list(options)).filter(({ path }) => isInScope(scope, path)),
      }),
    },
    putContent: {
      // Requires read access to the whole drive, because giving a CID a path makes it readable even
      // if it was private to another folder.
      verb: 'write',
      sources: topFolder,
      paths: requestPath,
      audit: 'stepwise',
      run({ cid, path, policy, ttlMs, version }, call) {
        const options = {
          ...versionFromWire(version),
          ...(policy !== '' && { policy }),
          ...(ttlMs !== 0 && { ttlMs }),
        }
        return namespace.putContent(parseCid(cid), path, options, call.options)
      },
    },
    copy: {
      verb: 'write',
      sources: ({ from }) => [from],
      paths: ({ to }) => [to],
      audit: 'stepwise',
      run: ({ from, to, exactly, versionFrom, versionTo }, call) =>
        namespace.copy(from, to, { exactly, versionFrom, versionTo }, call.options),
    },
    removePath: {
      verb: 'write',
      paths: requestPath,
      run({ path, recursive, version }, call) {
        const options = { recursive, ...versionFromWire(version) }
        return namespace.remove(path, options, call.options)
      },
    },
    setExpiry: {
      verb: 'write',
      paths: requestPath,
      run: ({ path, ttlMs, version }, call) =>
        namespace.setExpiry(path, ttlMs, {
          ...versionFromWire(version),
          ...call.options,
        }),
    },
    setAttributes: {
      verb: 'write',
      paths: requestPath,
      run({ path, version, ...given }, call) {
        const options = { ...attributesFromWire(given), ...versionFromWire(version) }
        return namespace.setAttributes(path, options, call.options)
      },
    },
    statPath: {
      verb: 'read',
      paths: requestPath,
      isScoped: true,
      async run({ path, stale, at }, call) {
        const { scope } = call
        const stat = await namespace.stat(path, { ...call.options, stale, at, scope })
        const tolerated = stat.cid && (await copies.failuresToleratedBy(stat.cid, call.options))
        // Hide the redundancy from limited callers, because extra copies could reveal that another
        // user has an identical file.
        const failuresTolerated = scope === undefined || tolerated === -1 ? tolerated : undefined
        const { policy, policyFrom, holders, pendingHolders, notKept, vault } = stat
        return {
          entry: pathEntryToWire(stat),
          policy,
          holders,
          pendingHolders,
          putBy: stat.putBy ?? '',
          putActor: stat.putActor ?? '',
          ...(policyFrom !== undefined && { policyFrom }),
          ...(failuresTolerated !== undefined && { failuresTolerated }),
          ...(notKept !== undefined && { notKept }),
          ...(vault !== undefined && { vault }),
          ...(stat.keepsVersions !== undefined && { keepsVersions: stat.keepsVersions }),
        }
      },
    },
    listPath: {
      verb: 'read',
      paths: requestPath,
      isScoped: true,
      size: LISTING_SIZE,
      async *run(request, call) {
        const { path, stale, after, limit, folderSizes, buckets, copies, at, changedSince, id } =
          request
        const options = {
          stale,
          at,
          changedSince,
          folderSizes,
          buckets,
          copies,
          scope: call.scope,
          ...(id !== undefined && { id }),
          ...(after !== '' && { after }),
          ...(limit > 0 && { limit }),
          ...call.options,
        }
        for await (const page of namespace.list(path, options)) yield listedToWire(page)
      },
    },
    searchPaths: {
      verb: 'read',
      paths: ({ path }) => [path || '/'],
      isScoped: true,
      size: LISTING_SIZE,
      async *run({ text, path, limit, stale, newest, cid }, call) {
        const content = cid === '' ? {} : { cid: parseCid(cid) }
        const options = {
          stale,
          newest,
          ...content,
          limit: limit || SEARCH_RESULTS,
          ...call.options,
        }
        for await (const page of namespace.search(text, path || '/', {
          ...options,
          scope: call.scope,
        })) {
          yield { entries: page.map(pathEntryToWire) }
        }
      },
    },
    listStars: {
      verb: 'read',
      paths: topFolder,
      isScoped: true,
      size: LISTING_SIZE,
      async *run(_, { options, scope }) {
        for await (const page of namespace.stars.list({ ...options, scope }))
          yield { entries: page.map(pathEntryToWire) }
      },
    },
    setStars: {
      verb: 'self',
      paths: ({ paths }) => paths,
      size: { requestBytesMax: 512 * KIB },
      audit: 'private',
      async run({ paths, remove }, { options }) {
        await namespace.stars.set(paths, !remove, options)
        return {}
      },
    },
    followChanges: {
      verb: 'read',
      paths: topFolder,
      isScoped: true,
      async *run({ since }, call) {
        const options = { since, scope: call.scope, ...call.options }
        for await (const { position, isReset, changes } of namespace.follow(options)) {
          yield {
            position: { epoch: '', ...position },
            isReset,
            changes: changes.map((change) => ({ from: '', ...change })),
          }
        }
      },
    },
  }
}
