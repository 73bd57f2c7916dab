// @module-tag full
/** Updating the machines from version 0.3.0, one at a time, sends no notification. */
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { buildRelease, hasRelease } from '../support/earlier-release.js'
import { Files, invite, startMachine, untilStatus } from '../support/household.js'
import { recordingWebhook } from '../support/problems.js'
import { BIN } from '../support/processes.js'

/** Longer than the 30 seconds after which either version sends most problems, plus a poll. */
const PAUSE_MS = 50_000
/** Longer than the delay of an outage. */
const QUIET_MS = 110_000

test.skipIf(!hasRelease('0.3.0'))(
  'a rolling update sends nothing, and the health is partly unknown until it has finished',
  { timeout: 1_200_000 },
  async () => {
    const bin = await buildRelease('0.3.0')
    const [a, b, c] = [
      await startMachine('a', { bin }),
      await startMachine('b', { bin }),
      await startMachine('c', { bin }),
    ]
    for (const node of [b, c]) await node.ok(['cluster', 'join', '--full-time', await invite(a)])
    const [webhook, files] = [await recordingWebhook(), new Files()]
    await files.put(a, 1_000_000)
    await untilStatus(a, /^The drive can tolerate the loss of 1 machine/)
    await a.ok(['alerts', 'webhook'], { input: webhook.url })

    // First an old leader has an updated follower, and then an updated leader has an old one.
    for (const node of [b, a, c]) {
      await node.stop()
      node.bin = BIN
      await node.start()
      if (node === a) await b.ok(['cluster', 'transfer', 'b'])
      if (node !== c) await untilStatus(node, /Health +partly unknown/)
      await files.put(node, 1_000)
      await sleep(node === c ? QUIET_MS : PAUSE_MS)
    }
    await untilStatus(a, /Health +ok\n/)
    expect(webhook.messages.filter(({ event }) => event !== 'test')).toEqual([])
    await files.check(c)
  },
)
