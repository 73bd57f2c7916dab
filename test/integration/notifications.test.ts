// @module-tag full
/** What a household's server sends, and what it doesn't. */
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { MIB } from '../support/data.js'
import { Files, invite, startMachine, untilStatus } from '../support/household.js'
import { hasLoopDisks, LoopDisk } from '../support/loop-disk.js'
import { recordingWebhook } from '../support/problems.js'
import { eventually } from '../support/temp.js'

/** Longer than the delay of an outage plus a poll, so that a wrong message would have been sent. */
const QUIET_MS = 110_000

test.skipIf(!hasLoopDisks())(
  'a restart and a spare that is off send nothing; an unplugged disk sends one message each way',
  { timeout: 900_000 },
  async () => {
    const server = await startMachine('server', { env: { DPS_STORE_CAPACITY: '64MiB' } })
    const disks = [0, 1, 2].map(() => new LoopDisk(600 * MIB))
    await server.ok(['disk', 'protect', ...disks.map(({ folder }) => folder)])
    const [webhook, files] = [await recordingWebhook(), new Files()]
    await server.ok(['alerts', 'webhook'], { input: webhook.url })
    const desktop = await startMachine('desktop')
    await desktop.ok(['cluster', 'join', await invite(server)])
    await files.put(server, 10 * MIB)
    await desktop.stop()
    await server.stop()
    await server.start()
    await sleep(QUIET_MS)
    expect(webhook.events()).toEqual([])

    await desktop.start()
    disks[0]!.unmount()
    await untilStatus(desktop, new RegExp(`On server, the disk holding ${disks[0]!.folder}`))
    await files.put(server, 10 * MIB)
    await sleep(QUIET_MS)
    expect(webhook.events()).toEqual(['raised disk-missing'])
    const { health } = JSON.parse((await server.run(['status', '--json'])).stdout)
    expect(health.problems).toMatchObject([
      { disk: disks[0]!.folder, remedy: { action: 'mount-disk' } },
    ])
    expect((await fetch(`${desktop.api}/health`)).status).toBe(200)

    disks[0]!.mount()
    await untilStatus(server, /Health +ok\n/)
    await eventually('a second message', () => webhook.events().length > 1)
    expect(webhook.events()).toEqual(['raised disk-missing', 'cleared disk-missing'])
  },
)
