/** Helpers for tests of `recover`. */
import { execFileSync } from 'node:child_process'
import { MIB } from './data.js'
import { Files, invite, startMachine } from './household.js'
import { LoopDisk } from './loop-disk.js'
import { jsonLines, type TestNode } from './processes.js'
import { eventually, tempDir } from './temp.js'

export const TIMEOUT_MS = 600_000
export const HEALTHY = /Health +ok\n/
export const PROTECTED = /^The drive can tolerate the loss of 1 disk[\s\S]*Health +ok\n/
export const SLOW = { timeoutMs: 240_000 }

/** Runs `recover --force`, and returns the types of its steps and the folder of its import. */
export async function recover(node: TestNode, args: string[] = [], input = '') {
  const { stdout } = await node.ok(['recover', '--force', '--json', ...args], { ...SLOW, input })
  const [plan, ...events] = jsonLines<{ event: string; steps: { type: string }[]; into: string }>(
    stdout,
  )
  const into = events.find(({ event }) => event === 'imported')?.into
  return { steps: plan!.steps.map(({ type }) => type), into }
}

/** Lists every file below the folders with its size and modification time. */
export function fingerprint(...folders: string[]): string {
  return execFileSync('find', [...folders, '-type', 'f', '-printf', '%p %s %T@\n']).toString()
}

export async function withSpare() {
  const [server, desktop] = [await startMachine('server'), await startMachine('desktop')]
  await desktop.ok(['cluster', 'join', await invite(server)])
  return { server, desktop, files: new Files() }
}

export async function untilOnSpare(server: TestNode): Promise<void> {
  const writtenAt = new Date().toISOString()
  await eventually(
    'the spare is complete',
    async () => {
      const { spares } = JSON.parse((await server.run(['status', '--json'])).stdout)
      return spares[0].completeAt >= writtenAt
    },
    SLOW,
  )
}

export async function addVault(
  node: TestNode,
  ...flags: string[]
): Promise<{ vault: string; words: string }> {
  const vault = tempDir()
  const { stdout } = await node.ok(['vault', 'add', 'usb', vault, '--json', ...flags])
  return { vault, words: [jsonLines<{ words: string }>(stdout)[0]!.words].flat().join(' ') }
}

export async function withDisks(count: number) {
  const disks = Array.from({ length: count }, () => new LoopDisk(600 * MIB))
  const folders = disks.map(({ folder }) => folder)
  const env: Record<string, string> = count > 1 ? { DPS_STORE_CAPACITY: '64MiB' } : {}
  return { disks, folders, server: await startMachine('server', { env }), files: new Files() }
}
