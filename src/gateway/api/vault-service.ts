/** The API methods for vaults. */
import { delay } from '../../base/index.js'
import type { VaultOptions, VaultService } from '../../contract/index.js'
import type { VaultChanges, VaultTask } from '../../vault/index.js'
import type { VaultControl, VaultSetupControl } from '../services.js'
import type { ServiceMethods } from './methods.js'

const PROGRESS_EVERY_MS = 500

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
    addVault: {
      // It lets the node use a folder of its machine, or any address that it can reach.
      verb: 'local',
      run: ({ name, recipient, options, dryRun }, call) =>
        setup.add(name, recipient, changesOf(options), { ...call.options, dryRun }).then(nothing),
    },
    setVault: {
      // See addVault.
      verb: 'local',
      run: ({ name, options }, call) =>
        setup.set(name, changesOf(options), call.options).then(nothing),
    },
    removeVault: {
      verb: 'manage',
      run: ({ name }, call) => setup.remove(name, call.options).then(nothing),
    },
    takeOverVault: {
      // See addVault.
      verb: 'local',
      run: ({ name, words, options, force }, call) =>
        setup.takeOver(name, words, changesOf(options), { ...call.options, force }).then(nothing),
    },
    rebuildFromVault: {
      // See addVault.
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
      async *run({ name, task, all, force, abandoned, confirmation }, { options }) {
        const request = { name, task: task as VaultTask, all, force, abandoned, confirmation }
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

function changesOf(options: VaultOptions | undefined): VaultChanges {
  const {
    location,
    endpoint,
    region,
    ca,
    login,
    paths = [],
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
    limitBytesPerSecond,
    lockMs,
    isOverflow,
  }
}
