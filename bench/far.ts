/**
 * Everyday transfers over a line of 80 ms and 50 Mbit/s. The executable runs beside the baseline's,
 * and beside rsync and Syncthing if they are installed. Needs what `far-line.ts` needs, and curl.
 *
 * A large file is measured by its share of the line, including the start of the command. Small files
 * are measured in round trips: the job's time, less its time on a line of the same rate without a
 * delay. Each of these runs has new nodes and new files, and its result is compared with `diff`.
 *
 * `BENCH_JOBS` selects from {@link JOBS}. `BENCH_SLOWER=5` makes the line five times slower in both
 * delay and rate, so that CPU time counts a fifth. See `selection.ts` for the other variables.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import path from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { BASELINE } from './builds.js'
import { ADDRESSES, FarLine, requestOn, type Side } from './far-line.js'
import {
  execute,
  note,
  randomFolder,
  report,
  seconds,
  startNode,
  tempPath,
  track,
} from './harness.js'
import { versionOf } from './s3-servers.js'
import { executables, Results, ROUNDS, scaled, selected, WITH_PEERS } from './selection.js'
import { syncthingSetup } from './sync-programs.js'
import { hasChromium, uploadInBrowser } from './web-upload.js'

const SLOWER = Number(process.env.BENCH_SLOWER ?? 1)
const FAR = { roundTripMs: 80 * SLOWER, bitsPerSecond: 50e6 / SLOWER }
const LARGE_BYTES = scaled(100e6)
const hasPebble = spawnSync('pebble', ['-h']).error === undefined
const API_PORT = 4180
const TIMEOUT_MS = 600_000 * SLOWER

/** The sizes of the files, and how many of them share a folder. */
const FILES = {
  large: [[LARGE_BYTES]],
  small: [Array(scaled(1000)).fill(4096), 20],
  nested: [Array(scaled(200)).fill(4096), 4],
} satisfies Record<string, [number[], number?]>

/** Transfers a folder and checks the result. Returns the seconds of each step. */
type Transfer = (trial: Trial) => Promise<number[]>

interface FarJob {
  files: keyof typeof FILES
  /** The name of each step, and its least share of the line or its most round trips. */
  musts: Record<string, number>
  transfer: Transfer
  /** A program that the job needs, if it is not installed. */
  lacks?: string | undefined
  peers?: { rsync?: Transfer; syncthing?: Transfer }
}

const JOBS: Record<string, FarJob> = {
  'ticket-large': {
    files: 'large',
    musts: { 'get TICKET of 100 MB': 0.8 },
    transfer: getTicket,
    peers: { syncthing },
  },
  'spare-large': {
    files: 'large',
    musts: { 'a new spare, with a file of 100 MB': 0.7 },
    transfer: addSpare,
  },
  relay: {
    files: 'large',
    musts: { 'sync of 100 MB through a relay': 0.7 },
    transfer: syncThroughRelay,
  },
  'relay-web': {
    files: 'large',
    musts: { 'a share link of 100 MB through a relay': 0.7 },
    transfer: downloadThroughRelay,
    lacks: hasPebble ? undefined : 'Pebble',
  },
  ticket: {
    files: 'small',
    musts: { 'get TICKET of 1,000 files in 50 folders': 50 },
    transfer: getTicket,
    peers: { rsync: (trial) => rsync(trial, 'down') },
  },
  put: {
    files: 'small',
    musts: { 'put -r of 1,000 files from a device': 60, 'put -r again from a device': 40 },
    transfer: putFromDevice,
    peers: { rsync: (trial) => rsync(trial, 'up') },
  },
  'put-node': {
    files: 'small',
    musts: { 'put -r of 1,000 files with --node': 60, 'put -r again with --node': 40 },
    transfer: putWithToken,
  },
  spare: { files: 'small', musts: { 'a new spare, with 1,000 files': 80 }, transfer: addSpare },
  web: {
    files: 'nested',
    musts: { 'the web app uploads 200 files in 50 folders': 40 },
    transfer: uploadWithWebApp,
    lacks: hasChromium ? undefined : 'Chromium',
  },
}

/** One run of a job, with its files and processes. */
class Trial {
  readonly line: FarLine
  readonly root = tempPath('trial')
  readonly source = path.join(this.root, 'files')
  readonly copy = path.join(this.root, 'copy')
  readonly #program: string
  readonly #stops: (() => Promise<unknown>)[] = []

  constructor(line: FarLine, program: string, files: FarJob['files']) {
    this.line = line
    this.#program = program
    const [sizes, perFolder] = FILES[files]
    randomFolder(this.source, sizes, perFolder)
  }

  /** Runs a command of the program to its end. */
  run(side: Side, args: string[], env = {}): Promise<string> {
    const [command, ...words] = this.line.prefix(side)
    return execute(command!, [...words, this.#program, ...args], env)
  }

  /** Runs a command of dps-node with that side's data directory. */
  dps(side: Side, ...args: string[]): Promise<string> {
    return this.run(side, [...args, '--data-dir', path.join(this.root, side)])
  }

  /** Starts the program at home, until the trial ends. */
  serve(...args: string[]): ChildProcess {
    return this.spawn('home', args)
  }

  /** Starts a program on one side, until the trial ends. */
  spawn(side: Side, args: string[], program = this.#program): ChildProcess {
    const [command, ...words] = [...this.line.prefix(side), program, ...args]
    const child = track(spawn(command!, words, { stdio: ['ignore', 'pipe', 'ignore'] }))
    this.#stops.push(async () => child.kill() && once(child, 'exit'))
    return child
  }

  async startNode(side: Side, listen = '/ip4/0.0.0.0/tcp/4101', env = {}) {
    const node = await startNode({
      ...{ program: [this.#program], prefix: this.line.prefix(side) },
      ...{ dataDir: path.join(this.root, side), api: `127.0.0.1:${API_PORT}` },
      ...{ listen, env },
    })
    this.#stops.push(node.stop)
    return node
  }

  async verify(copy = this.copy): Promise<void> {
    await execute('diff', ['-r', '-x', '.stfolder', this.source, copy])
  }

  /** Compares the files with those that a node has. */
  async verifyDrive(side: Side, ...flags: string[]): Promise<void> {
    await this.dps(side, 'get', '/files', '-o', this.copy, ...flags)
    await this.verify()
  }

  async end(): Promise<void> {
    await Promise.all(this.#stops.map((stop) => stop()))
    fs.rmSync(this.root, { recursive: true })
  }
}

/** Checks about once for each round trip, because its time counts. */
async function poll(what: string, isSo: () => Promise<boolean>): Promise<void> {
  const endMs = performance.now() + TIMEOUT_MS
  while (!(await isSo())) {
    if (performance.now() > endMs) throw new Error(`timed out waiting until ${what}`)
    await sleep(FAR.roundTripMs)
  }
}

async function getTicket(trial: Trial): Promise<number[]> {
  const flags = ['--serve', '--json', '--no-mdns', '--data-dir', path.join(trial.root, 'home')]
  const output = trial.serve('publish', '-r', trial.source, ...flags).stdout!
  let ticket: string | undefined
  for await (const text of createInterface(output)) {
    ticket = JSON.parse(text).ticket
    if (ticket !== undefined) break
  }
  if (ticket === undefined) throw new Error('publish printed no ticket')
  output.resume()
  const took = await seconds(() => trial.dps('away', 'get', ticket, '-o', trial.copy, '--no-mdns'))
  await trial.verify()
  return [took]
}

async function addSpare(trial: Trial): Promise<number[]> {
  const [home] = await Promise.all([trial.startNode('home'), trial.startNode('away')])
  await trial.dps('home', 'put', '-r', trial.source, '/files')
  const token = (await trial.dps('home', 'cluster', 'invite')).trim()
  const hasEverything = async () => {
    const { spares = [] } = await requestOn<{ spares?: { completeAtMs?: string }[] }>(
      trial.line.prefix('home'),
      `${home.api.url}/dps.api.v1.NodeService/Status`,
      { authorization: `Bearer ${home.api.token}` },
      {},
    )
    return spares.some(({ completeAtMs }) => Number(completeAtMs) > 0)
  }
  const took = await seconds(async () => {
    await trial.dps('away', 'cluster', 'join', '--part-time', token)
    await poll('the spare has every file', hasEverything)
  })
  await home.kill()
  await trial.verifyDrive('away', '--stale')
  return [took]
}

/** The relay is beside the node, which listens only on loopback. */
async function syncThroughRelay(trial: Trial): Promise<number[]> {
  const onRelay = ['--json', '--data-dir', path.join(trial.root, 'relay')]
  await once(trial.serve('relay', 'serve', ...onRelay).stdout!, 'data')
  const invited = await trial.run('home', ['relay', 'invite', ...onRelay])
  await trial.startNode('home', '/ip4/127.0.0.1/tcp/0')
  await trial.dps('home', 'relay', 'add', JSON.parse(invited).code, '--yes')
  const { code } = JSON.parse(await trial.dps('home', 'device', 'invite', '--json'))
  await trial.dps('away', 'device', 'join', code)
  await trial.dps('away', 'sync', 'add', trial.source, '/files')
  const took = await seconds(() => trial.dps('away', 'sync', 'run'))
  await trial.dps('home', 'get', '/files', '-o', trial.copy)
  await execute('cmp', [path.join(trial.source, '0'), path.join(trial.copy, '0')])
  return [took]
}

/** The relay is beside the browser, so the drive's connection to it crosses the line. */
async function downloadThroughRelay(trial: Trial): Promise<number[]> {
  const name = 'drive.example.org'
  const [certificate, privateKey, config] = ['cert.pem', 'key.pem', 'pebble.json'].map((file) =>
    path.join(trial.root, file),
  ) as [string, string, string]
  const request =
    'req -x509 -newkey rsa:2048 -nodes -subj /CN=ca -addext subjectAltName=IP:127.0.0.1'
  await execute('openssl', [...request.split(' '), '-keyout', privateKey, '-out', certificate])
  const pebble = { listenAddress: '127.0.0.1:14000', certificate, privateKey, tlsPort: 443 }
  fs.writeFileSync(config, JSON.stringify({ pebble }))
  const dns = ['-defaultIPv4', ADDRESSES.away, '-defaultIPv6', '']
  trial.spawn('home', dns, 'pebble-challtestsrv').stdout!.resume()
  const flags = ['PEBBLE_VA_NOSLEEP=1', 'pebble', '-config', config, '-dnsserver', '127.0.0.1:8053']
  trial.spawn('home', flags, 'env').stdout!.resume()

  const onRelay = ['--json', '--data-dir', path.join(trial.root, 'relay')]
  await once(trial.spawn('away', ['relay', 'serve', ...onRelay]).stdout!, 'data')
  const { code } = JSON.parse(
    await trial.run('away', ['relay', 'invite', '--web', name, ...onRelay]),
  )
  await trial.startNode('home', undefined, { NODE_EXTRA_CA_CERTS: certificate })
  const acme = `https://${pebble.listenAddress}/dir`
  await trial.dps('home', 'relay', 'add', code, '--web', name, '--acme', acme, '--yes')
  const source = path.join(trial.source, '0')
  await trial.dps('home', 'put', source, '/file')
  const [, secret] = /#share=(\S+)/.exec(await trial.dps('home', 'share', '/file'))!
  const curl = [
    'curl',
    '-sSfk',
    '--noproxy',
    '*',
    '--resolve',
    `${name}:443:127.0.0.1`,
    '-o',
    trial.copy,
  ]
  const [command, ...words] = [...trial.line.prefix('away'), ...curl]
  const url = `https://${name}/v1/shared/${secret}`
  const took = await seconds(() => execute(command!, [...words, url]))
  await execute('cmp', [source, trial.copy])
  return [took]
}

async function putTwice(trial: Trial, put: (words: string[]) => Promise<unknown>) {
  const timed = () => seconds(() => put(['put', '-r', trial.source, '/files']))
  const took = [await timed(), await timed()]
  await trial.verifyDrive('home')
  return took
}

async function putFromDevice(trial: Trial): Promise<number[]> {
  await trial.startNode('home')
  const { code } = JSON.parse(await trial.dps('home', 'device', 'invite', '--json'))
  await trial.dps('away', 'device', 'join', code)
  return putTwice(trial, (words) => trial.dps('away', ...words))
}

async function putWithToken(trial: Trial): Promise<number[]> {
  await trial.startNode('home')
  await trial.dps('home', 'web', '--lan', '--print')
  const { token, ca } = JSON.parse(await trial.dps('home', 'token', 'create', '--json'))
  const flags = ['--node', `https://${ADDRESSES.home}:${API_PORT}`]
  const env = { DPS_TOKEN: token, DPS_CA: ca, DPS_PATH: path.join(trial.root, 'away') }
  return putTwice(trial, (words) => trial.run('away', [...words, ...flags], env))
}

async function uploadWithWebApp(trial: Trial): Promise<number[]> {
  await trial.startNode('home')
  // On an empty drive, the app shows its first-run page instead of the files.
  await trial.dps('home', 'mkdir', '/other')
  const login = await trial.dps('home', 'web', '--lan', '--print')
  const took = await uploadInBrowser(login, trial.source, trial.line.prefix('away'))
  await trial.verifyDrive('home')
  return [took]
}

/** Uses rsync's daemon, which needs fewer round trips to connect than SSH does. */
async function rsync(trial: Trial, way: 'up' | 'down'): Promise<number[]> {
  const config = path.join(trial.root, 'rsyncd.conf')
  const settings = ['reverse lookup = no', '[all]', `path = ${trial.root}`, 'read only = no']
  fs.writeFileSync(config, [...settings, 'uid = 0', 'gid = 0', ''].join('\n'))
  trial.serve('--daemon', '--no-detach', `--config=${config}`)
  const remote = `rsync://${ADDRESSES.home}/all`
  await poll('rsync listens', () => trial.run('home', [remote]).then(Boolean, () => false))
  const ends =
    way === 'up' ? [`${trial.source}/`, `${remote}/copy`] : [`${remote}/files/`, trial.copy]
  const timed = () => seconds(() => trial.run('away', ['-a', ...ends]))
  const took = way === 'up' ? [await timed(), await timed()] : [await timed()]
  await trial.verify()
  return took
}

/** The computers are connected beforehand, and the time includes the scan of the large file. */
async function syncthing(trial: Trial): Promise<number[]> {
  const hostOf = (side: Side) => ({ address: ADDRESSES[side], prefix: trial.line.prefix(side) })
  const { computers, destroy } = await syncthingSetup([hostOf('home'), hostOf('away')])
  const [home, away] = computers
  try {
    fs.cpSync(trial.source, home.folder, { recursive: true })
    // Two instances that were started together once failed to connect for ten minutes.
    home.start()
    await sleep(2_000)
    away.start()
    for (const computer of computers) await poll('Syncthing is connected', () => computer.isReady())
    const took = await seconds(async () => {
      for (const computer of [away, home]) await computer.addFolder()
      await poll('the file has arrived', async () => fs.existsSync(path.join(away.folder, '0')))
    })
    await trial.verify(away.folder)
    return [took]
  } finally {
    await destroy()
  }
}

export async function run(): Promise<void> {
  if (process.platform !== 'linux' || process.getuid!() !== 0)
    return note('skipped, because only root on Linux can make network namespaces')
  const names = selected('BENCH_JOBS', Object.keys(JOBS))
  const jobs = names.flatMap((name) => {
    const job = JOBS[name]!
    if (job.lacks) note(`${name} is skipped, because ${job.lacks} is not installed`)
    return job.lacks ? [] : [job]
  })
  const programs = await executables()
  const peers = (WITH_PEERS ? (['rsync', 'syncthing'] as const) : []).filter((peer) => {
    const isInstalled = versionOf(peer, '--version', /\d/) !== undefined
    if (!isInstalled) note(`${peer} is skipped, because it is not installed`)
    return isInstalled
  })
  const [far, near] = [await FarLine.create(FAR), await FarLine.create({ ...FAR, roundTripMs: 0 })]
  const results = new Results()

  const measure = async (job: FarJob, name: string, program: string, transfer: Transfer) => {
    const timesOn = async (line: FarLine) => {
      const trial = new Trial(line, program, job.files)
      return transfer(trial).finally(() => trial.end())
    }
    const farSeconds = await timesOn(far)
    const nearSeconds = job.files === 'large' ? undefined : await timesOn(near)
    for (const [at, step] of Object.keys(job.musts).entries()) {
      const [took, undelayed] = [farSeconds[at]!, nearSeconds?.[at]]
      results.add(`${step}: seconds`, name, took)
      if (undelayed === undefined)
        results.add(step, name, (8 * LARGE_BYTES) / took / FAR.bitsPerSecond)
      else results.add(step, name, (1000 * (took - undelayed)) / FAR.roundTripMs)
    }
  }
  // One job that fails must not cost the figures of the others.
  const onFailure = (error: unknown) => {
    console.error(error)
    process.exitCode = 1
  }
  for (let n = 1; n <= ROUNDS; n++) {
    note(`round ${n}`)
    for (const job of jobs) {
      for (const [name, program] of programs)
        await measure(job, name, program, job.transfer).catch(onFailure)
      for (const peer of peers) {
        const transfer = job.peers?.[peer]
        if (transfer) await measure(job, peer, peer, transfer).catch(onFailure)
      }
    }
  }

  for (const { files, musts, peers = {} } of Object.values(JOBS)) {
    for (const [step, must] of Object.entries(musts)) {
      const [value, isShare] = [results.median(step), files === 'large']
      if (Number.isNaN(value)) continue
      report({
        ...{ bench: `far: ${step}`, unit: isShare ? 'share of the line' : 'round trips', value },
        ...{ baseline: results.median(step, BASELINE), against: BASELINE },
        ...Object.fromEntries(Object.keys(peers).map((peer) => [peer, results.median(step, peer)])),
        target: `${isShare ? '>=' : '<='} ${must}`,
        reached: isShare ? value >= must : value <= must,
        ...{ seconds: results.median(`${step}: seconds`), ...FAR, ...results.basis(step) },
      })
    }
  }
}
