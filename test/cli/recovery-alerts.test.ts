// @module-tag slow
/** `recover` tells the node that it works through to hold back notifications. */
import { expect, onTestFinished, test, vi } from 'vitest'
import type { CommandContext } from '../../src/cli/api/context.js'
import { RecoveryNode } from '../../src/cli/recover/recovery-node.js'
import { loadSettings } from '../../src/config/config.js'
import { NodeReports } from '../../src/metadata/index.js'
import { startPeers } from '../support/nodes.js'
import { tempDir } from '../support/temp.js'

function recoveryNode(context: object): RecoveryNode {
  const { signal } = new AbortController()
  return new RecoveryNode({
    signal,
    progress: { enabled: false, waiting() {}, clear() {} },
    noteAsIs() {},
    note() {},
    onClose: onTestFinished,
    ...context,
  } as unknown as CommandContext)
}

function startedReports() {
  const start = vi.spyOn(NodeReports.prototype, 'start')
  onTestFinished(() => start.mockRestore())
  return start.mock.contexts as NodeReports[]
}

test('the other machines know of a recovery on a running node before its first step', async () => {
  const reports = startedReports()
  const [, { node }] = (await startPeers(2)) as [unknown, { node: { api: object; peerId: string } }]
  const isRecovering = () => reports[0]!.of(node.peerId)?.health?.isRecovering
  expect(isRecovering()).toBeUndefined()
  await recoveryNode({ findNode: async () => node.api }).client()
  expect(isRecovering()).toBe(true)
})

test('a temporary node is recovering from its start', async () => {
  const reports = startedReports()
  const settings = await loadSettings({ dataDir: tempDir(), flags: {}, env: {} })
  await recoveryNode({ settings, io: { env: {} }, findNode: async () => undefined }).client()
  expect(reports[0]!.health()?.isRecovering).toBe(true)
})
