// @module-tag full
/** One limited user can't starve the owner. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { MIB } from '../support/data.js'
import { greedyUser } from '../support/greedy-user.js'
import { spawnNode } from '../support/processes.js'
import { cleanUp } from '../support/temp.js'

test.runIf(process.platform === 'linux')(
  'while a user hogs all available resources, the owner’s commands work and the node stays below 600 MiB',
  async () => {
    const node = await spawnNode()
    const { url, token } = JSON.parse(readFileSync(join(node.dataDir, 'api.json'), 'utf8'))
    const user = await greedyUser(url, token)
    cleanUp(user.leave)
    expect((await fetch(`${url}/ready`)).status).toBe(200)
    await node.ok(['put', '-', '/note'], { input: 'x'.repeat(MIB) })
    expect((await node.ok(['cat', '/note'])).bytes).toHaveLength(MIB)
    expect((await node.ok(['ls', '/'])).stdout).toContain('note')
    const [, peakKib] = /VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${node.pid}/status`, 'utf8'))!
    expect(Number(peakKib) / 1024).toBeLessThan(600)
    await node.ok(['user', 'rm', user.name])
    await node.ok(['stop'])
  },
)
