/** API methods for managing vaults. */

import type { VaultOptions, VaultService } from '../../api-protocol/index.js'
import { VERIFIED_FILES_MAX } from '../../api-protocol/index.js'
import { DpsError, delay } from '../../base/index.js'
import { formatCid, parseCid } from '../../content/index.js'
import type { VaultChanges, VaultTask } from '../../vault/index.js'
import type { VaultControl, VaultSetupControl } from '../services.js'
import type { ApiCall } from './api-call.js'
import type { ServiceMethods } from './methods.js'

const PROGRESS_EVERY_MS = 500

/**
 * Implements the `VaultService`: configuring vaults, running their tasks and rebuilding a cluster
 * from one.
 */
export function vaultService(
  vaults: VaultControl,
  setup: VaultSetupControl,
): ServiceMethods<typeof VaultService> {
  const nothing = () => ({})
  return {
    listVaults: {
      verb: 'read',
      run: async (_, { options }) => ({ vaults: await vaults.list(options) }),
    },
    listVaultSnapshots: {
      verb: 'manage',
      run: ({ name }, { options }) => vaults.snapshots(name, options),
    },
    addVault: {
      verb: 'manage',
      run: async ({ name, recipient, options, dryRun, needsBucket }, call) => {
        const changes = changesOf(options)
        if (changes.lockMs || changes.isOverflow)
          requireOwnerToken(call, 'lock a vault or use it for overflow')
        const needsEmptyFolder = !call.principal.verbs.has('local')
        const how = { ...call.options, dryRun, needsBucket, needsEmptyFolder }
        return setup.add(name, recipient, changes, how)
      },
    },
    setVault: {
      verb: 'manage',
      run: async ({ name, options }, call) => {
        const changes = changesOf(options)
        const { login: _, ...others } = changes
        if (Object.values(others).some((value) => value !== undefined))
          requireOwnerToken(call, 'change vault settings other than the credentials')
        return setup.set(name, changes, call.options).then(nothing)
      },
    },
    removeVault: {
      verb: 'manage',
      run: ({ name }, call) => setup.remove(name, call.options).then(nothing),
    },
    takeOverVault: {
      // Requires `local`, because the caller could make the node read any folder on its machine.
      verb: 'local',
      run: ({ name, words, options, force }, call) =>
        setup.takeOver(name, words, changesOf(options), { ...call.options, force }).then(nothing),
    },
    rebuildFromVault: {
      // See takeOverVault.
      verb: 'local',
      async *run({ words, options, snapshotId, atMs }, call) {
        let notice = ''
        const onWait = (text: string) => {
          notice = text
        }
        const choice = { snapshotId, atMs }
        const running = setup.rebuild(words, changesOf(options), choice, {
          ...call.options,
          onWait,
        })
        for (;;) {
          const outcome = await Promise.race([running, delay(PROGRESS_EVERY_MS, call.options)])
          if (outcome) return yield outcome
          yield { notice }
        }
      },
    },
    runVaultTask: {
      verb: 'manage',
      size: { requestBytesMax: 128 * 1024 },
      async *run({ name, task, all, force, abandoned, confirmation, verify }, { options }) {
        if (verify.length > VERIFIED_FILES_MAX) {
          const message = `too many files: ${verify.length} (the limit is ${VERIFIED_FILES_MAX})`
          throw new DpsError('INVALID_ARGUMENT', message)
        }
        const cids = verify.map((cid) => formatCid(parseCid(cid)))
        const which =
          task === 'plan' ? { task: 'prune' as const, dryRun: true } : { task: task as VaultTask }
        const request = { name, ...which, all, force, abandoned, confirmation, verify: cids }
        const running = vaults.run(request, options)
        for (;;) {
          const report = await Promise.race([running, delay(PROGRESS_EVERY_MS, options)])
          if (report) return yield { report }
          const listed = await vaults.list({ ...options, stale: true })
          yield { progress: listed.find(({ summary }) => summary.name === name)?.activity }
        }
      },
    },
  }
}

/**
 * Restricts a dangerous vault operation to the node's owner. An attacker with a stolen admin login
 * must not be able to move the only copies of files to their own storage, lock objects for a year,
 * or exclude folders from a backup.
 *
 * @throws PERMISSION_DENIED unless the caller authenticated with this node's own token
 */
export function requireOwnerToken({ principal }: ApiCall, what: string): void {
  if (principal.verbs.has('local')) return
  throw new DpsError('PERMISSION_DENIED', `only the owner of the node can ${what}`, {
    hint: 'run the command without a token on the machine that hosts this node',
  })
}

function changesOf(options: VaultOptions | undefined): VaultChanges {
  const {
    location,
    endpoint,
    region,
    ca,
    login,
    paths = [],
    keepsPaths,
    excluded,
    limitBytesPerSecond,
    lockMs,
    isOverflow,
  } = options ?? {}
  const { accessKeyId = '', secretAccessKey = '', sessionToken } = login ?? {}
  return {
    location,
    endpoint,
    region,
    ca,
    login: login && { accessKeyId, secretAccessKey, sessionToken },
    paths: paths.length > 0 ? paths : undefined,
    ...(keepsPaths && { keepsPaths }),
    ...(excluded?.keepsOthers
      ? { addedExclusions: excluded.paths }
      : { excludedPaths: excluded?.paths }),
    limitBytesPerSecond,
    lockMs,
    isOverflow,
  }
}
