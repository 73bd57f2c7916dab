/** The `init` command, which creates the data directory. */
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { DpsError } from '../../base/index.js'
import { findRunningNode, hasDataDir } from '../../client/index.js'
import {
  configPathOf,
  defaultConfigFile,
  lostSettingsError,
  type Settings,
} from '../../config/index.js'
import type { CliCommand } from '../api/context.js'
import { tilde } from '../output/errors.js'

/**
 * Implements `init`: creates the data directory and the node's identity if they don't exist yet,
 * and prints the peer id.
 */
export const init: CliCommand = async (context) => {
  const { settings } = context
  const { dataDir } = settings
  context.refuseDevice('init')
  if ((await findRunningNode(dataDir)) !== undefined) {
    throw new DpsError('FAILED_PRECONDITION', `a node is running on ${tilde(dataDir)}`, {
      exitCode: 11,
    })
  }
  const created = await ensureDataDir(settings)
  const { createNode } = await import('../../node/index.js')
  // Start the node briefly, because its first start creates the identity key and the databases.
  const node = await createNode({
    ...settings,
    offline: true,
    log: { ...settings.log, level: 'warn' },
  })
  let peerId: string
  try {
    await node.start()
    peerId = node.peerId
  } finally {
    await node.stop()
  }
  if (context.json) {
    context.value({ event: 'initialised', dataDir, peerId, created })
    return
  }
  context.line(`${created ? 'created' : 'already exists:'} ${tilde(dataDir)}`)
  context.line(`Peer ID    ${peerId}`)
}

/**
 * Creates the data directory and a default `config.toml` if they don't exist. Returns true if the
 * directory was created.
 */
export async function ensureDataDir(settings: Settings): Promise<boolean> {
  const { dataDir } = settings
  const created = !hasDataDir(dataDir)
  const { DataDir } = await import('../../store/index.js')
  await DataDir.checkFormat(dataDir)
  // Check for missing disks first, because a new `config.toml` would shadow the one on a missing
  // disk.
  await DataDir.checkPool(dataDir)
  if (created) {
    const directory = await DataDir.open(dataDir, { create: true })
    const { identity, firstStart } = directory.paths
    try {
      // A node that has kept its identity through a reset also keeps its ports.
      if (!existsSync(identity)) await writeFile(firstStart, '', { mode: 0o600 })
    } finally {
      await directory.close()
    }
  }
  // If settings were lost, don't write a new file, because later starts would no longer detect the
  // loss.
  if ((await lostSettingsError(dataDir)) !== undefined) return created
  try {
    await writeFile(configPathOf(dataDir), defaultConfigFile(), { flag: 'wx', mode: 0o600 })
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error
  }
  return created
}
