/** The methods of the API that list and restore past versions. */

import type { MessageInitShape } from '@bufbuild/protobuf'
import { type Clock, systemClock } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { PastEntry } from '../../files/index.js'
import { mayUse } from '../access/principal.js'
import type { VersionFiles } from '../services.js'
import { type PastVersionSchema, sizeFromWire, type VersionsService } from './codec.js'
import type { ServiceMethods } from './methods.js'

export function versionsService(
  past: VersionFiles,
  clock: Clock = systemClock,
): ServiceMethods<typeof VersionsService> {
  return {
    async listVersions({ path }, call) {
      return { versions: (await past.versions(path, call.options)).map(versionToWire) }
    },
    async *listTrash({ all }, call) {
      for await (const page of past.trash({ all, ...call.options })) {
        yield { versions: page.map(versionToWire) }
      }
    },
    restore({ path, number, to }, call) {
      const wanted = sizeFromWire(number, 'number')
      const options = { ...(wanted > 0 && { number: wanted }), ...(to !== '' && { to }) }
      return past.restore(path, { ...options, ...call.options })
    },
    async *undo({ path, sinceMs, agoMs, change: number }, call) {
      const since =
        agoMs === undefined
          ? sizeFromWire(sinceMs, 'since_ms')
          : Math.max(1, clock.now() - sizeFromWire(agoMs, 'ago_ms'))
      const change = sizeFromWire(number, 'change')
      const options = {
        ...(since > 0 && { sinceMs: since }),
        ...(change > 0 && { change }),
        ...(path !== '' && { path }),
        mayChange: (each: string) => mayUse(call.principal, each),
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
    async emptyTrash({ all }, call) {
      return { dropped: await past.empty({ all, ...call.options }) }
    },
    async setUndoWindow({ windowMs }, call) {
      await past.setWindow(sizeFromWire(windowMs, 'window_ms'), call.options)
      return {}
    },
  }
}

function versionToWire({ cid, ...entry }: PastEntry): MessageInitShape<typeof PastVersionSchema> {
  return { ...entry, cid: cid === undefined ? '' : formatCid(cid) }
}
