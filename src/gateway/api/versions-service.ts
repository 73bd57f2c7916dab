/** API methods that list and restore earlier versions of files. */

import type { Init, PastVersion, VersionsService } from '../../api-protocol/index.js'
import { type Clock, DpsError, systemClock } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { PastEntry } from '../../drive/index.js'
import { authorise, EVERYTHING, mayUse, writeScopeOf } from '../access/principal.js'
import type { VersionFiles } from '../services.js'
import type { ApiCall } from './api-call.js'
import { requestPath, type ServiceMethods, topFolder } from './methods.js'
import { versionFromWire } from './namespace-codec.js'
import { LISTING_SIZE } from './sizes.js'

/** Implements the `VersionsService`: version history, trash, restore, undo and undo windows. */
export function versionsService(
  past: VersionFiles,
  clock: Clock = systemClock,
): ServiceMethods<typeof VersionsService> {
  return {
    listVersions: {
      verb: 'read',
      paths: requestPath,
      size: LISTING_SIZE,
      async run({ path }, call) {
        return { versions: (await past.versions(path, optionsOf(call))).map(versionToWire) }
      },
    },
    listTrash: {
      verb: 'read',
      paths: topFolder,
      isScoped: true,
      size: LISTING_SIZE,
      async *run({ all }, call) {
        for await (const page of past.trash({ all, ...optionsOf(call) })) {
          yield { versions: page.map(versionToWire) }
        }
      },
    },
    restore: {
      verb: 'write',
      sources: ({ path, to }) => (to === '' ? [] : [path]),
      paths: ({ path, to }) => [to || path],
      run({ path, number, to, version, namesakes }, call) {
        call.outlivesRights = true
        const options = {
          ...(number > 0 && { number }),
          ...(to !== '' && { to }),
          ...(namesakes !== '' && { namesakes }),
        }
        return past.restore(path, { ...options, ...versionFromWire(version), ...optionsOf(call) })
      },
    },
    undo: {
      verb: 'write',
      // Without a path, the plan covers everything that the caller may change.
      paths: ({ path }) => (path === '' ? [] : [path]),
      size: LISTING_SIZE,
      audit: 'stepwise',
      async *run({ path, sinceMs, agoMs, change, intoShared }, call) {
        call.outlivesRights = true
        const since = agoMs === undefined ? sinceMs : Math.max(1, clock.now() - agoMs)
        const writable = writeScopeOf(call.principal)
        const options = {
          ...(since > 0 && { sinceMs: since }),
          ...(change > 0 && { change }),
          ...(path !== '' && { path }),
          intoShared,
          mayChange: (each: string) => writable.has(each),
        }
        for await (const page of past.undo({ ...options, ...call.options })) {
          const entries = page.map(({ error, changedAtMs: endedAtMs, ...entry }) => {
            const wasReplaced = entry.change === 'replaced'
            const failure = { error: error?.message ?? '', hint: error?.hint ?? '' }
            return { ...entry, wasReplaced, endedAtMs, ...failure }
          })
          yield { entries }
        }
      },
    },
    emptyTrash: {
      // The handler applies further checks: only admins may drop files from retained states, and
      // users limited to certain folders may empty the trash only under a quota.
      verb: 'write',
      paths: ({ path }) => [path || '/'],
      audit: 'stepwise',
      async run({ all, path, force, keepHistory, dryRun, untilIndex }, call) {
        const { principal, options } = call
        const writable = writeScopeOf(principal)
        const isLimited = !writable.hasTree('/')
        // A stolen token for one folder must not be able to empty that folder's trash. The
        // exception is a folder with a quota, where users need a way to free up space.
        if (isLimited && !(await past.hasQuota(path, options))) {
          authorise(principal, { verb: 'write', paths: EVERYTHING, isRecursive: true })
        }
        if (force) authorise(principal, { verb: 'manage', paths: EVERYTHING })
        if (force && keepHistory) {
          throw new DpsError('INVALID_ARGUMENT', 'force and keep_history are mutually exclusive')
        }
        const mayForce = principal.verbs.has('manage')
        const selection = {
          all,
          untilIndex,
          path: path || '/',
          ...options,
          ...(isLimited && { mayUse: (each: string) => writable.hasTree(each) }),
        }
        const keepsSealed = keepHistory || !mayForce
        if (dryRun) {
          const plan = { mayForce, ...(await past.planEmpty({ ...selection, keepsSealed })) }
          // Hide the effect on retained states from limited callers, because it depends on whether
          // other folders have identical files.
          return isLimited ? plan : { ...plan, sealed: await past.sealedInTrash(selection) }
        }
        const sealed = force ? 'drop' : keepsSealed ? 'keep' : undefined
        return { mayForce, dropped: await past.empty({ ...selection, ...(sealed && { sealed }) }) }
      },
    },
    setUndoWindow: {
      verb: 'manage',
      async run({ windowMs, path, inherit, force, dryRun, version }, call) {
        const wanted = inherit ? undefined : windowMs
        const options = { ...versionFromWire(version), ...call.options }
        return past.setWindow(wanted, { path: path || '/', force, dryRun, ...options })
      },
    },
    listUndoWindows: {
      verb: 'read',
      paths: topFolder,
      run: async (_, { options }) => ({ windows: await past.windows(options) }),
    },
  }
}

function optionsOf({ options, principal }: ApiCall) {
  return { ...options, mayUse: (path: string) => mayUse(principal, path) }
}

function versionToWire({ cid, ...entry }: PastEntry): Init<PastVersion> {
  return { ...entry, cid: cid === undefined ? '' : formatCid(cid) }
}
