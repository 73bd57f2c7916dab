/** Starts the `start --disk-member` processes of a protected disk. */
import { isDiskMemoryAmple, memoryFor } from '../../base/index.js'
import type { NodeSettings } from '../../node/index.js'
import type { Io } from '../output/io.js'
import { runtimeEnvironment } from '../output/runtime-options.js'
import { ownCommand } from './own-command.js'

/** Minimum size of a semi-space. With less, a disk spends most of its time collecting garbage. */
const SEMI_SPACE_BYTES_MIN = 4 * 2 ** 20

/** Returns the function that a node calls to spawn a disk's member or pin store. */
export function diskMemberSpawner({
  io,
  settings,
}: {
  io: Io
  settings: { dataDir: string }
}): NodeSettings['spawnDiskMember'] & {} {
  const [program, ...script] = ownCommand()
  const words = [...script, 'start', '--disk-member', '--data-dir', settings.dataDir]
  return (memberSettings) => {
    const member = 'pinsAt' in memberSettings ? undefined : memberSettings
    const shareBytes = member ? memoryFor('semiSpace', undefined, member.node.memoryBytes) : 0
    const options = {
      semiSpaceBytes: Math.max(SEMI_SPACE_BYTES_MIN, shareBytes),
      heapBytes: 0,
      defersGc: isDiskMemoryAmple(member?.node.memoryBytes ?? 0),
    }
    // Load the module lazily, because most nodes never need it.
    const child = process.getBuiltinModule('node:child_process').spawn(program, words, {
      env: { ...runtimeEnvironment(io.env, options), DPS_NODE: '', DPS_TOKEN: '' },
      // A process that hangs on its disk can't be killed, and must not hold a command's pipe open.
      stdio: ['ignore', 'ignore', member?.offline ? 'pipe' : 'inherit', 'ipc'],
      serialization: 'advanced',
      windowsHide: true,
    })
    child.stderr?.on('data', (bytes: Buffer) => process.stderr.write(bytes))
    // Send the settings over IPC rather than as arguments, because they contain secrets. If sending
    // fails, the process has exited, which is handled elsewhere.
    child.send(memberSettings, () => {})
    return child
  }
}
