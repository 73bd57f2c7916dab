/**
 * Two computers that sync a folder on loopback: ours through one node, or Syncthing directly. Both
 * have their defaults, except that nothing is discovered or reported. conda-forge has Syncthing:
 * `micromamba create -p DIR -c conda-forge syncthing`.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import { portOf } from './cluster-meter.js'
import { requestOn } from './far-line.js'
import { BIN, commandOf, startNode, tempPath, track } from './harness.js'
import { freePorts } from './s3-servers.js'

const run = async (command: string, words: string[]) =>
  (await promisify(execFile)(command, words)).stdout.trim()

export abstract class SyncComputer {
  readonly home = tempPath('home')
  readonly folder = tempPath('folder')
  #child: ChildProcess | undefined

  constructor() {
    fs.mkdirSync(this.folder)
  }

  get pid(): number {
    return this.#child!.pid!
  }

  abstract start(): void
  /** Whether it runs, and is connected. */
  abstract isReady(): Promise<boolean>
  abstract addFolder(): Promise<void>
  /** Whether it has looked at the whole folder since that time, and has nothing left to do. */
  abstract isIdle(sinceMs: number): Promise<boolean>

  protected spawn(command: string, words: string[], env: Record<string, string> = {}): void {
    const stdio = process.env.BENCH_LOG === undefined ? 'ignore' : ([0, 2, 2] as number[])
    this.#child = track(spawn(command, words, { stdio, env: { ...process.env, ...env } }))
  }

  async stop(): Promise<void> {
    if (this.#child?.kill('SIGTERM')) await once(this.#child, 'exit')
  }
}

export interface SyncSetup {
  computers: [SyncComputer, SyncComputer]
  /** Each connection has one of these. */
  ports: number[]
  /** The processes between the computers. */
  pids: number[]
  destroy(): Promise<void>
}

async function removeAll(computers: readonly SyncComputer[]): Promise<void> {
  for (const computer of computers) await computer.stop()
  for (const { home, folder } of computers)
    for (const each of [home, folder]) fs.rmSync(each, { recursive: true, force: true })
}

class Device extends SyncComputer {
  readonly #bin: string

  constructor(bin: string) {
    super()
    this.#bin = bin
  }

  command(...words: string[]): Promise<string> {
    return run(...commandOf(this.#bin, [...words, '--data-dir', this.home]))
  }

  start(): void {
    this.spawn(...commandOf(this.#bin, ['start', '--data-dir', this.home]))
  }

  async isReady(): Promise<boolean> {
    return JSON.parse(await this.command('status', '--json')).running
  }

  async addFolder(): Promise<void> {
    await this.command('sync', 'add', this.folder, '/bench')
  }

  /** Reads the file behind `sync status`, because a command would take CPU time from the device. */
  async isIdle(sinceMs: number): Promise<boolean> {
    const pairs = path.join(this.home, 'sync')
    const file = path.join(pairs, fs.readdirSync(pairs).sort()[0]!, 'status.json')
    const status = fs.existsSync(file) ? JSON.parse(fs.readFileSync(file, 'utf8')) : {}
    return status.state === 'synced' && status.pending === 0 && status.syncedAtMs >= sinceMs
  }
}

export async function ownSetup(bin = BIN): Promise<SyncSetup> {
  const node = await startNode({ bin })
  const computers: [Device, Device] = [new Device(bin), new Device(bin)]
  for (const [at, device] of computers.entries()) {
    const { code } = await node.client.devices.inviteDevice({ name: `device-${at}` })
    await device.command('device', 'join', code)
  }
  const destroy = () => removeAll(computers).then(node.destroy)
  return { computers, ports: [portOf(node)], pids: [node.pid], destroy }
}

const API_KEY = 'bench'
const OPTIONS_OFF = ['globalAnnounce', 'localAnnounce', 'relays', 'nat', 'crashReporting']

/** A computer's IP address, and the words with which a command on it must begin. */
export interface SyncHost {
  address: string
  prefix: readonly string[]
}

class Syncthing extends SyncComputer {
  id = ''
  other = this as Syncthing
  readonly port: number
  readonly #guiPort: number
  readonly #host: SyncHost

  constructor([port, guiPort]: number[], host: SyncHost = { address: '127.0.0.1', prefix: [] }) {
    super()
    this.#host = host
    this.port = port!
    this.#guiPort = guiPort!
  }

  async generate(): Promise<void> {
    await run('syncthing', ['generate', '--home', this.home, '--no-port-probing'])
    this.id = await run('syncthing', ['device-id', '--home', this.home])
  }

  connectTo(other: Syncthing): void {
    this.other = other
    const file = path.join(this.home, 'config.xml')
    const options = {
      ...Object.fromEntries(OPTIONS_OFF.map((name) => [`${name}Enabled`, 'false'])),
      listenAddress: `tcp://${this.#host.address}:${this.port}`,
      urAccepted: '-1',
      autoUpgradeIntervalH: '0',
      stunKeepaliveStartS: '0',
    }
    let text = fs.readFileSync(file, 'utf8')
    for (const [name, value] of Object.entries(options)) {
      const element = new RegExp(`<${name}>[^<]*<`, 'g')
      if (!element.test(text)) throw new Error(`the settings of Syncthing have no ${name}`)
      text = text.replace(element, `<${name}>${value}<`)
    }
    const device = `<device id="${other.id}"><address>tcp://${other.#host.address}:${other.port}</address></device>`
    fs.writeFileSync(file, text.replace('<gui ', `${device}<gui `))
  }

  start(): void {
    const gui = [`--gui-address=127.0.0.1:${this.#guiPort}`, `--gui-apikey=${API_KEY}`]
    const [command, ...words] = [...this.#host.prefix, 'syncthing', 'serve', '--no-browser']
    // With this variable, it is one process.
    this.spawn(command!, [...words, '--home', this.home, ...gui], { STMONITORED: '1' })
  }

  // biome-ignore lint/suspicious/noExplicitAny: JSON of another program
  async #rest(route: string, body?: unknown): Promise<any> {
    const request = body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) }
    const url = `http://127.0.0.1:${this.#guiPort}/rest/${route}`
    const headers = { 'x-api-key': API_KEY }
    if (this.#host.prefix.length > 0) return requestOn(this.#host.prefix, url, headers, body)
    const response = await fetch(url, { headers, ...request })
    const text = await response.text()
    if (!response.ok) throw new Error(`${route}: ${text}`)
    return text && JSON.parse(text)
  }

  async isReady(): Promise<boolean> {
    const answer = await this.#rest('system/connections').catch(() => undefined)
    return answer?.connections[this.other.id]?.connected === true
  }

  async addFolder(): Promise<void> {
    const devices = [this.id, this.other.id].map((deviceID) => ({ deviceID }))
    await this.#rest('config/folders', { id: 'bench', path: this.folder, devices })
  }

  async isIdle(sinceMs: number): Promise<boolean> {
    // A request for only some types would miss the events from before the first such request.
    const all: { type: string; time: string; data: { from: string; to: string } }[] =
      await this.#rest('events?timeout=0&limit=100').catch(() => [])
    const events = all.filter(({ type }) => type === 'StateChanged')
    const hasScanned = events.some(
      ({ time, data }) => data.from === 'scanning' && Date.parse(time) >= sinceMs,
    )
    return hasScanned && events.at(-1)!.data.to === 'idle'
  }
}

export async function syncthingSetup(hosts: readonly SyncHost[] = []): Promise<SyncSetup> {
  const ports = await freePorts(4)
  const computers: [Syncthing, Syncthing] = [
    new Syncthing(ports.slice(0, 2), hosts[0]),
    new Syncthing(ports.slice(2), hosts[1]),
  ]
  for (const computer of computers) await computer.generate()
  computers[0].connectTo(computers[1])
  computers[1].connectTo(computers[0])
  return {
    computers,
    ports: computers.map(({ port }) => port),
    pids: [],
    destroy: () => removeAll(computers),
  }
}
