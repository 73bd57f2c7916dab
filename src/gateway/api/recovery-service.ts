/** API methods that inspect this machine for a recovery, and import what the drive is missing. */

import type { RecoveryService, RecoverySources } from '../../api-protocol/index.js'
import { delay } from '../../base/index.js'
import type { Sources } from '../../recovery/index.js'
import type { RecoveryControl } from '../services.js'
import type { ServiceMethods } from './methods.js'

const NOTICE_EVERY_MS = 500

/** Implements the `RecoveryService` by delegating to `recovery`. */
export function recoveryService(recovery: RecoveryControl): ServiceMethods<typeof RecoveryService> {
  return {
    inspectRecovery: {
      verb: 'local',
      run: async ({ sources }, { options }) => ({
        json: JSON.stringify(await recovery.inspect(sourcesOf(sources), options)),
      }),
    },
    noteRecovery: {
      verb: 'local',
      run: async (_, { options }) => {
        await recovery.noteRecovery(options)
        return {}
      },
    },
    watchRecovery: {
      verb: 'local',
      async *run(_, { options }) {
        for (;;) {
          yield { notice: recovery.notice }
          await delay(NOTICE_EVERY_MS, options)
        }
      },
    },
    restoreFiles: {
      verb: 'local',
      run: ({ sources }, { options }) => recovery.restoreFiles(sourcesOf(sources), options),
    },
    importNewer: {
      verb: 'local',
      run: ({ sources, into, discard }, { options }) =>
        recovery.importNewer(
          { sources: sourcesOf(sources), into: into || undefined, discard },
          options,
        ),
    },
  }
}

function sourcesOf(
  { folders, vault, words, snapshotId, atMs }: RecoverySources = {
    folders: [],
    words: '',
    snapshotId: '',
  },
): Sources {
  if (vault === undefined) return { folders }
  const { location = '', endpoint = '', region = '', ca = '', login } = vault
  return {
    folders,
    vault: {
      address: { location, endpoint, region, ca },
      login,
      words,
      choice: { snapshotId, atMs },
    },
  }
}
