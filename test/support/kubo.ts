/** Kubo, the IPFS program that most people use: a daemon on loopback that knows nobody. */
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { CACHE, cleanUp, eventually, tempDir } from './temp.js'

/** Where `.ci/run` installs it. */
const INSTALLED = join(CACHE, 'dps-node-kubo/bin/ipfs')
const KUBO = existsSync(INSTALLED) ? INSTALLED : 'ipfs'

export const hasKubo = spawnSync(KUBO, ['--version']).status === 0
if (!hasKubo) process.stderr.write('SKIPPED  trials with Kubo: there is no command `ipfs`\n')

export interface Kubo {
  /** Runs `ipfs` with these arguments. */
  run(...args: string[]): string
  /** The same, for output that is no text. */
  read(...args: string[]): Buffer
  /** The address of its gateway. */
  gateway: string
  /** The multiaddr of the node. */
  addr: string
}

export interface KuboOptions {
  /** Values as JSON, by their keys. */
  settings?: Record<string, string>
  /** Its role in the DHT. @default 'none' */
  routing?: 'none' | 'dhtserver' | 'dhtclient'
  /** The kind of its key. The oldest public nodes have `rsa`. @default 'ed25519' */
  key?: 'ed25519' | 'rsa'
  /** A command that becomes Kubo: `nsenter --net=FILE`. */
  prefix?: readonly string[]
}

export async function startKubo({
  settings = {},
  routing = 'none',
  key = 'ed25519',
  prefix = [],
}: KuboOptions = {}): Promise<Kubo> {
  const [command, ...before] = [...prefix, KUBO]
  const home = join(tempDir(), 'ipfs')
  const env = { ...process.env, IPFS_PATH: home, IPFS_TELEMETRY: 'off' }
  const read = (...args: string[]) =>
    execFileSync(command!, [...before, ...args], { env, timeout: 120_000, stdio: 'pipe' })
  const run = (...args: string[]) => `${read(...args)}`.trim()
  // The profile `test` listens on loopback, without peers to begin with.
  run('init', '--profile=test', `--algorithm=${key}`)
  for (const [key, value] of Object.entries(settings)) run('config', '--json', key, value)
  const daemon = spawn(command!, [...before, 'daemon', `--routing=${routing}`], {
    env,
    stdio: 'ignore',
  })
  cleanUp(async () => {
    if (daemon.exitCode !== null || daemon.signalCode !== null) return
    const ended = once(daemon, 'exit')
    daemon.kill('SIGKILL')
    await ended
  })
  const file = join(home, 'gateway')
  const options = { timeoutMs: 60_000 }
  const gateway = await eventually(
    'the gateway of Kubo',
    () => existsSync(file) && readFileSync(file, 'utf8').trim(),
    options,
  )
  const addr = await eventually(
    'Kubo listens',
    () => /^\S+\/tcp\/\d+\/p2p\/\w+$/m.exec(run('id', '-f', '<addrs>'))?.[0],
    options,
  )
  return { run, read, gateway, addr }
}
