/** Publish a folder again that did not change; against restic, which backs it up again. */
import { execFileSync, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { BIN, MIB, median, note, ROUNDS, report, startNode, tempPath } from './harness.js'

const FILES = 4_760
const BYTES = MIB / 10
/** Younger files are read again. */
const REST_MS = 5_000

function makeFolder(): string {
  const folder = tempPath('folder')
  for (let i = 0; i < FILES; i++) {
    const sub = path.join(folder, `d${Math.floor(i / 200)}`)
    if (i % 200 === 0) fs.mkdirSync(sub, { recursive: true })
    fs.writeFileSync(path.join(sub, `f${i}`), randomBytes(BYTES))
  }
  return folder
}

/** Seconds of a whole command, from its start to its end. */
function timed(command: string, args: readonly string[], env: NodeJS.ProcessEnv = {}): number {
  const startedAt = performance.now()
  execFileSync(command, args, { stdio: 'ignore', env: { ...process.env, ...env } })
  return (performance.now() - startedAt) / 1000
}

export async function run(): Promise<void> {
  const hasRestic = spawnSync('restic', ['version']).status === 0
  const folder = makeFolder()
  const repository = { RESTIC_REPOSITORY: tempPath('restic'), RESTIC_PASSWORD: 'bench' }
  if (hasRestic) timed('restic', ['init'], repository)
  await new Promise((resolve) => setTimeout(resolve, REST_MS))
  const node = await startNode()
  const publish = (...more: string[]) =>
    timed(process.execPath, [BIN, 'publish', '-r', folder, '--data-dir', node.dataDir, ...more])
  // A listing alone, where there is no restic.
  const other = () =>
    hasRestic ? timed('restic', ['backup', folder], repository) : timed('ls', ['-lR', folder])
  const first = publish()
  const firstOther = other()
  const again: number[] = []
  const others: number[] = []
  for (let round = 0; round < ROUNDS; round++) {
    again.push(publish())
    others.push(other())
    note(`unchanged ${again.at(-1)} s, ${others.at(-1)} s`)
  }
  const reading = publish('--force-read')
  await node.destroy()
  const ratios = again.map((value, i) => value / others[i]!)
  report({
    bench: 'publish-unchanged-476MiB',
    unit: 's',
    value: median(again),
    baseline: median(others),
    against: hasRestic ? 'restic backup of the same folder again' : 'ls -lR of the same folder',
    ratio: median(ratios),
    first,
    firstOther,
    reading,
    target: '<= 2 times restic',
    reached: !hasRestic || median(ratios) <= 2,
  })
}
