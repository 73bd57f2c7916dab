/**
 * S3 servers on loopback, ours and those of others. Each has the bucket `bench`, and syncs a write
 * before it answers. conda-forge has the others: `micromamba create -p DIR -c conda-forge seaweedfs
 * minio-server garage`.
 */
import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import fs from 'node:fs'
import net from 'node:net'
import os from 'node:os'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import type { S3Access } from '../test/support/s3-client.js'
import { destroy } from './cluster.js'
import { type BenchNode, tempPath } from './harness.js'
import { LightClient } from './s3-client.js'

const START_MS = 120_000
const NODES = [0, 1, 2]
const KEY = { id: `GK${'1'.padStart(24, '0')}`, secret: '2'.padStart(64, '0') }

export interface S3Server {
  access: S3Access
  pids: number[]
  destroy(): Promise<void>
}

/** Another store, as a cluster of three. */
export interface Rival {
  /** Undefined if its command isn't installed. */
  version(): string | undefined
  start(): Promise<S3Server>
}

/** Requests go to the first node. */
export async function serverOf(nodes: BenchNode[]): Promise<S3Server> {
  const { endpoint, id, secret } = await nodes[0]!.client.s3.createKey({})
  const access = { endpoint, id, secret }
  await new LightClient(access).send('PUT', '/bench')
  return { access, pids: nodes.map(({ pid }) => pid), destroy: () => destroy(nodes) }
}

/** Destroys the server after the work. */
export async function using<T>(
  starting: Promise<S3Server>,
  work: (server: S3Server) => Promise<T>,
): Promise<T> {
  const server = await starting
  try {
    return await work(server)
  } finally {
    await server.destroy()
  }
}

/**
 * Three copies of the bytes. It has one master and one filer, so its metadata is not replicated.
 */
export const seaweedfs: Rival = {
  version: () => versionOf('weed', 'version', /\d+\.\d+/),
  async start() {
    const group = new ProcessGroup()
    // Each service also listens 10,000 above its port, where the others expect it.
    const ports = await freePorts(6)
    const master = `-master=127.0.0.1:${ports[0]}`
    const port = ports.pop()!
    const weed = (role: string, ...flags: string[]) => {
      const listen = ['-ip=127.0.0.1', '-ip.bind=127.0.0.1', `-port=${ports.shift()}`]
      group.spawn('weed', [role, ...listen, ...flags])
    }
    weed(
      ...['master', `-mdir=${group.folder('master')}`, '-peers=none', '-telemetry=false'],
      ...['-defaultReplication=002', '-volumeSizeLimitMB=1024'],
    )
    for (const n of NODES) weed('volume', `-dir=${group.folder(`${n}`)}`, '-max=30', master)
    const credentials = [{ accessKey: KEY.id, secretKey: KEY.secret }]
    const identities = [{ name: 'bench', credentials, actions: ['Admin'] }]
    const config = group.file('s3.json', JSON.stringify({ identities }))
    weed(
      ...['filer', master, `-defaultStoreDir=${group.folder('filer')}`, '-s3', `-s3.port=${port}`],
      ...['-s3.port.iceberg=0', `-s3.config=${config}`],
    )
    const server = await group.serving(port)
    const input = 'fs.configure -locationPrefix=/buckets/ -fsync -apply\n'
    const answer = await group.run('weed', ['shell', master], input)
    if (!/"fsync": *true/.test(answer)) throw new Error(`SeaweedFS doesn't sync: ${answer}`)
    return server
  },
}

/**
 * Two data shards and one of parity. In a container, MinIO 2025-01 refuses peers at 127.0.0.1. Give
 * the loopback interface a second address then: `unshare -n sh -c 'ip link set lo up; ip addr add
 * 10.99.0.1/32 dev lo; npm run bench -- rivals'`.
 */
export const minio: Rival = {
  version: () => versionOf('minio', '--version', /\d{4}-\d\d-\d\d/),
  async start() {
    const group = new ProcessGroup()
    const ports = await freePorts(NODES.length)
    const host = os.networkInterfaces().lo!.findLast(({ family }) => family === 'IPv4')!.address
    const drives = NODES.map((n) => `http://${host}:${ports[n]}${group.folder(`${n}`)}`)
    for (const port of ports) spawnMinio(group, `${host}:${port}`, drives)
    return group.serving(ports[0]!, host)
  },
}

/** One process. By default it has one drive, and with three it uses two data shards and one of parity. */
export async function singleMinio(drives?: string[]): Promise<S3Server> {
  const group = new ProcessGroup()
  const [port] = await freePorts(1)
  spawnMinio(group, `127.0.0.1:${port}`, drives ?? [group.folder('drive')])
  return group.serving(port!)
}

function spawnMinio(group: ProcessGroup, address: string, drives: string[]): void {
  const env = {
    // Otherwise it refuses drives on the disk of the system.
    MINIO_CI_CD: '1',
    MINIO_UPDATE: 'off',
    MINIO_BROWSER: 'off',
    MINIO_ROOT_USER: KEY.id,
    MINIO_ROOT_PASSWORD: KEY.secret,
  }
  const flags = ['--certs-dir', group.folder('certs'), '--address', address]
  group.spawn('minio', ['server', '--quiet', ...flags, ...drives], env)
}

/** Three copies. */
export const garage: Rival = {
  version: () => versionOf('garage', '--version', /(?<=^garage )\S+/),
  async start() {
    const group = new ProcessGroup()
    const ports = await freePorts(2 * NODES.length)
    const configs = NODES.map((n) => {
      const lines = [
        `metadata_dir = ${JSON.stringify(group.folder(`meta-${n}`))}`,
        `data_dir = ${JSON.stringify(group.folder(`data-${n}`))}`,
        ...['db_engine = "lmdb"', 'replication_factor = 3'],
        ...['metadata_fsync = true', 'data_fsync = true', `rpc_secret = "${KEY.secret}"`],
        ...['bind', 'public'].map((use) => `rpc_${use}_addr = "127.0.0.1:${ports[3 + n]}"`),
        ...['[s3_api]', 's3_region = "us-east-1"', `api_bind_addr = "127.0.0.1:${ports[n]}"`],
      ]
      return group.file(`${n}.toml`, lines.join('\n'))
    })
    for (const config of configs)
      group.spawn('garage', ['-c', config, 'server'], { RUST_LOG: 'warn' })
    const ask = (n: number, words: string) =>
      group.retry(() => group.run('garage', ['-c', configs[n]!, ...words.split(' ')]))
    for (const n of NODES) {
      const id = (await ask(n, 'node id -q')).trim()
      if (n > 0) await ask(0, `node connect ${id}`)
      await ask(0, `layout assign -z zone${n} -c 50G ${id.slice(0, 16)}`)
    }
    await ask(0, 'layout apply --version 1')
    await ask(0, `key import --yes -n bench ${KEY.id} ${KEY.secret}`)
    await ask(0, 'key allow --create-bucket bench')
    return group.serving(ports[0]!)
  },
}

/** The environment variables for a login. */
export function loginOf({ id, secret }: S3Access): Record<string, string> {
  return { AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret }
}

export function versionOf(command: string, flag: string, pattern: RegExp): string | undefined {
  return pattern.exec(spawnSync(command, [flag], { encoding: 'utf8' }).stdout ?? '')?.[0]
}

/** The processes of one server, with a folder for their files. */
class ProcessGroup {
  readonly #home = tempPath('rival')
  readonly #children: ChildProcess[] = []
  readonly #endMs = performance.now() + START_MS

  constructor() {
    fs.mkdirSync(this.#home)
    process.on('exit', () => {
      for (const child of this.#children) child.kill('SIGKILL')
    })
  }

  folder(name: string): string {
    const folder = path.join(this.#home, name)
    fs.mkdirSync(folder, { recursive: true })
    return folder
  }

  file(name: string, text: string): string {
    const file = path.join(this.#home, name)
    fs.writeFileSync(file, text)
    return file
  }

  spawn(command: string, words: string[], env: Record<string, string> = {}): void {
    const stdio = process.env.BENCH_LOG === undefined ? 'ignore' : ([0, 2, 2] as number[])
    const options = { cwd: this.#home, env: { ...process.env, ...env } }
    this.#children.push(spawn(command, words, { ...options, stdio }))
  }

  /** Runs a command to its end, and returns its output. */
  async run(command: string, words: string[], input = ''): Promise<string> {
    const running = promisify(execFile)(command, words, { cwd: this.#home, timeout: START_MS })
    running.child.stdin!.on('error', () => {}).end(input)
    return (await running).stdout
  }

  /** Tries again while the server may still be starting. */
  async retry<T>(work: () => Promise<T>): Promise<T> {
    for (; ; await sleep(250)) {
      try {
        return await work()
      } catch (error) {
        const hasEnded = this.#children.some(({ exitCode }) => exitCode !== null)
        if (hasEnded || performance.now() > this.#endMs) throw error
      }
    }
  }

  /**
   * Resolves when the bucket takes objects. SeaweedFS creates volumes for the first ones that have
   * some size.
   */
  async serving(port: number, host = '127.0.0.1'): Promise<S3Server> {
    const access = { endpoint: `http://${host}:${port}`, ...KEY }
    const body = Buffer.alloc(64 * 1024, 'ready')
    await this.retry(async () => {
      const s3 = new LightClient(access)
      await s3.send('PUT', '/bench').catch(() => {})
      const keys = Array.from({ length: 64 }, (_, n) => `/bench/ready/${n}`)
      await Promise.all(keys.map((key) => s3.send('PUT', key, { body })))
    })
    return { access, pids: this.#children.map(({ pid }) => pid!), destroy: () => this.#destroy() }
  }

  async #destroy(): Promise<void> {
    for (const child of this.#children) {
      if (child.kill('SIGKILL')) await once(child, 'exit')
    }
    fs.rmSync(this.#home, { recursive: true, force: true })
  }
}

/** Below the range from which outgoing connections get their ports. */
export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = []
  for (let port = randomInt(12_000, 20_000); ports.length < count; port++) {
    const server = net.createServer().listen(port, '127.0.0.1')
    const isFree = await once(server, 'listening').then(Boolean, () => false)
    if (isFree) ports.push(port)
    await new Promise((resolve) => server.close(resolve))
  }
  return ports
}
