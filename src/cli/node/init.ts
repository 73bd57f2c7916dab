/** `init` creates the data directory. */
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
  // A first start creates the identity key and the databases.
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
  context.line(`${created ? 'created' : 'already there:'} ${tilde(dataDir)}`)
  context.line(`Peer ID    ${peerId}`)
}

/** Creates the data directory if there is none. Returns true if it was created. */
export async function ensureDataDir(settings: Settings): Promise<boolean> {
  const { dataDir } = settings
  const created = !hasDataDir(dataDir)
  const { DataDir } = await import('../../store/index.js')
  await DataDir.checkFormat(dataDir)
  // A new `config.toml` would hide the one on a missing disk.
  await DataDir.checkPool(dataDir)
  if (created) {
    const directory = await DataDir.open(dataDir, { create: true })
    await directory.close()
  }
  // A new file would hide the loss from later starts.
  if ((await lostSettingsError(dataDir)) !== undefined) return created
  try {
    await writeFile(configPathOf(dataDir), defaultConfigFile(), { flag: 'wx', mode: 0o600 })
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error
  }
  return created
}
