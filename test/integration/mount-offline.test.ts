// @module-tag full
/** What stays readable in a mounted folder when the majority of the cluster is offline. */
import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { mountNode, noMountReason } from '../support/mounts.js'
import { spawnNode } from '../support/processes.js'
import { eventually } from '../support/temp.js'

test.skipIf(noMountReason !== undefined)(
  `mount (${noMountReason ?? 'offline'}): without a quorum, programs get an error unless a setting allows stale reads`,
  async () => {
    const [a, b] = await Promise.all([spawnNode(), spawnNode()])
    const token = (await a.ok(['cluster', 'invite'])).stdout.trim()
    await b.ok(['cluster', 'join', '--full-time', token])
    const refusing = await mountNode(a, '--timeout', '1s')
    await a.ok(['config', 'set', 'api.stale_reads', 'true'])
    const folder = await mountNode(a, '--timeout', '1s')
    writeFileSync(join(folder, 'text'), 'still here')
    await eventually('the file is committed', async () => {
      return (await b.run(['cat', '/text'])).stdout === 'still here'
    })
    const run = (command: string) => promisify(execFile)('sh', ['-c', command], { cwd: folder })
    const staleSince = () =>
      run(`python3 -c 'import os; print(os.getxattr(".", "user.dps.stale_since").decode())'`)
    await expect(staleSince()).rejects.toThrow('No data available')
    await b.kill()
    // In another process: the mounted folder answers only after some seconds.
    const { stdout } = await run('ls; cat text')
    expect(stdout).toBe('text\nstill here')
    expect(Date.parse((await staleSince()).stdout.trim())).toBeLessThan(Date.now())
    await expect(run('echo new > other')).rejects.toThrow(/I\/O error|Input\/output error/)

    await a.ok(['config', 'set', 'api.stale_reads', 'false'])
    // A mount that starts now must not leave an empty folder for programs to find.
    const late = await mountNode(a, '--timeout', '1s')
    await Promise.all(
      [`cat ${refusing}/text`, `ls ${late}`].map((command) =>
        expect(run(command)).rejects.toThrow(/I\/O error|Input\/output error/),
      ),
    )
  },
)
