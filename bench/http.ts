/**
 * The drive over HTTP. The baseline of transfers is a bare `node:http` server that sends the same
 * bytes from files. The clients are curl and plain sockets, because they need little processor time.
 */
import { execFile, spawn } from 'node:child_process'
import fs from 'node:fs'
import { connect } from 'node:net'
import path from 'node:path'
import { promisify } from 'node:util'
import {
  type BenchNode,
  GIB,
  MIB,
  median,
  note,
  peakRssAnon,
  percentile,
  processorSeconds,
  publish,
  ROUNDS,
  randomFile,
  report,
  startNode,
} from './harness.js'

const SIZE = Number(process.env.BENCH_HTTP_BYTES ?? GIB)
const SMALL_BYTES = 4096
const SMALL_REQUESTS = 5_000
const CONNECTIONS = 64
const ENTRIES = 10_000
const PAGE = 200
const DOWNLOADS = 100

interface Server {
  url: string
  token?: string
}

const execute = promisify(execFile)

async function curl({ token = '' }: Server, ...parameters: string[]): Promise<void> {
  const head = ['-sSf', '-o', '/dev/null', '-H', `authorization: Bearer ${token}`]
  await execute('curl', [...head, ...parameters])
}

/** Serves a folder with nothing but Node.js. @param readBytes of the stream. @default that of Node.js, 64 KiB */
export async function bareServer(
  folder: string,
  readBytes?: number,
): Promise<Server & { pid: number; stop(): void }> {
  const code = `
    const fs = require('fs'), { pipeline } = require('stream')
    require('http').createServer((request, response) => {
      const file = ${JSON.stringify(folder)} + request.url
      fs.stat(file, (_, { size }) => {
        response.setHeader('content-length', size)
        pipeline(fs.createReadStream(file, { highWaterMark: ${readBytes} }), response, () => {})
      })
    }).listen(0, '127.0.0.1', function () { console.log(this.address().port) })`
  const child = spawn(process.execPath, ['-e', code], { stdio: ['ignore', 'pipe', 'inherit'] })
  const [port] = (await child.stdout[Symbol.asyncIterator]().next()).value.toString().split('\n')
  return { url: `http://127.0.0.1:${port}`, pid: child.pid!, stop: () => child.kill('SIGKILL') }
}

/**
 * Sends requests over several connections. Each connection sends the next request as soon as it has the
 * answer.
 */
async function requests({ url, token = '' }: Server, target: string): Promise<void> {
  const { hostname: host, port } = new URL(url)
  const request = `GET ${target} HTTP/1.1\r\nhost: ${host}\r\nauthorization: Bearer ${token}\r\n\r\n`
  let left = SMALL_REQUESTS
  const client = () =>
    new Promise<void>((resolve, reject) => {
      const socket = connect(Number(port), host)
      let received = 0
      let answerBytes = 0
      const next = () => {
        received = 0
        if (left-- > 0) socket.write(request)
        else socket.destroy()
      }
      socket.on('connect', next)
      socket.on('data', (piece) => {
        if (received === 0) {
          if (!piece.toString('latin1', 9, 12).startsWith('200')) reject(new Error(`${piece}`))
          answerBytes = piece.indexOf('\r\n\r\n') + 4 + SMALL_BYTES
        }
        received += piece.length
        if (received >= answerBytes) next()
      })
      socket.on('error', reject)
      socket.on('close', () => resolve())
    })
  await Promise.all(Array.from({ length: CONNECTIONS }, client))
}

interface Speed {
  /** Rate per second. */
  rate: number
  /** Rate per second of the server's processor time. */
  ratePerCore: number
}

async function speed(amount: number, pid: number, work: () => Promise<unknown>): Promise<Speed> {
  const [startedAt, before] = [performance.now(), processorSeconds(pid)]
  await work()
  const ratePerCore = amount / (processorSeconds(pid) - before)
  return { rate: amount / ((performance.now() - startedAt) / 1000), ratePerCore }
}

function compare(bench: string, unit: string, own: Speed[], bare: Speed[], init: Compared): void {
  const { target, against } = init
  const ratios = own.map(({ rate }, i) => rate / bare[i]!.rate)
  const ratio = median(ratios)
  const perCore = (speeds: Speed[]) => median(speeds.map((each) => each.ratePerCore))
  report({
    bench,
    unit,
    value: median(own.map((each) => each.rate)),
    baseline: median(bare.map((each) => each.rate)),
    against,
    ratio,
    lowest: Math.min(...ratios),
    highest: Math.max(...ratios),
    perCore: perCore(own),
    baselinePerCore: perCore(bare),
    target: `>= ${target}`,
    reached: ratio >= target,
  })
}

interface Compared {
  target: number
  against: string
}

async function transfers(node: BenchNode): Promise<void> {
  const file = randomFile(SIZE)
  const bare = await bareServer(path.dirname(file))
  const tuned = await bareServer(path.dirname(file), MIB)
  const own = `${node.api.url}/v1/files/large`
  const name = path.basename(file)
  const speeds: Record<'publish' | 'up' | 'bare' | 'tuned' | 'down', Speed[]> = {
    publish: [],
    up: [],
    bare: [],
    tuned: [],
    down: [],
  }
  const measure = async (what: keyof typeof speeds, pid: number, work: () => Promise<unknown>) => {
    const measured = await speed(SIZE / 1e6, pid, work)
    speeds[what].push(measured)
    note(`${what} ${Math.floor(measured.rate)} MB/s, ${Math.floor(measured.ratePerCore)} per core`)
  }
  for (let round = 0; round < ROUNDS; round++) {
    // Fresh nodes, because stored bytes are not stored again.
    const [published, uploaded] = [await startNode(), await startNode()]
    const to = `${uploaded.api.url}/v1/files/large`
    await measure('publish', published.pid, () => publish(published, file))
    await measure('up', uploaded.pid, () => curl(uploaded.api, '-T', file, to))
    await published.destroy()
    await uploaded.destroy()
    if (round === 0) await curl(node.api, '-T', file, own)
    await measure('bare', bare.pid, () => curl(bare, `${bare.url}/${name}`))
    await measure('down', node.pid, () => curl(node.api, own))
    await measure('tuned', tuned.pid, () => curl(tuned, `${tuned.url}/${name}`))
  }
  bare.stop()
  tuned.stop()
  fs.rmSync(file)
  const against = 'node:http sends the file'
  compare('http-download', 'MB/s', speeds.down, speeds.bare, { against, target: 0.7 })
  // Reads of 1 MiB make the same server almost twice as fast.
  compare('http-download-tuned', 'MB/s', speeds.down, speeds.tuned, {
    against: 'node:http sends the file, with reads of 1 MiB',
    target: 0.7,
  })
  compare('http-upload', 'MB/s', speeds.up, speeds.publish, { against: 'publish', target: 0.7 })
}

async function smallFiles(node: BenchNode): Promise<void> {
  const file = randomFile(SMALL_BYTES)
  const bare = await bareServer(path.dirname(file))
  await curl(node.api, '-T', file, `${node.api.url}/v1/files/small`)
  const [own, others]: [Speed[], Speed[]] = [[], []]
  const measure = (server: Server, pid: number, target: string) =>
    speed(SMALL_REQUESTS, pid, () => requests(server, target))
  for (let round = 0; round < ROUNDS; round++) {
    others.push(await measure(bare, bare.pid, `/${path.basename(file)}`))
    own.push(await measure(node.api, node.pid, '/v1/files/small'))
  }
  bare.stop()
  const init = { against: 'node:http sends the file', target: 0.3 }
  compare('http-small-files', 'requests/s', own, others, init)
}

async function firstPage(node: BenchNode): Promise<void> {
  const { namespace } = node.client
  await namespace.mkdir({ path: '/many' })
  // Every twentieth is a folder, whose size is added up.
  const make = (i: number) => {
    const path = `/many/${i}`
    return i % 20 === 0 ? namespace.mkdir({ path }) : namespace.symlink({ path, target: 'x' })
  }
  for (let at = 0; at < ENTRIES; at += 500) {
    await Promise.all(Array.from({ length: 500 }, (_, i) => make(at + i)))
  }
  const times: number[] = []
  const before = processorSeconds(node.pid)
  for (let i = 0; i < 200; i++) {
    const startedAt = performance.now()
    const request = { path: '/many', limit: PAGE, folderSizes: true }
    for await (const { entries } of namespace.listPath(request)) {
      if (entries.length !== PAGE) throw new Error(`${entries.length} entries`)
    }
    times.push(performance.now() - startedAt)
  }
  const value = median(times)
  const processorMs = ((processorSeconds(node.pid) - before) * 1000) / times.length
  report({
    bench: 'http-first-page',
    unit: `ms for ${PAGE} of ${ENTRIES} entries, p50`,
    value,
    p99: percentile(times, 99),
    processorMs,
    target: '<= 20',
    reached: value <= 20,
  })
}

async function manyDownloads(): Promise<void> {
  const file = randomFile(100 * MIB)
  const first = await startNode()
  const target = '/v1/files/many'
  await curl(first.api, '-T', file, `${first.api.url}${target}`)
  // Restarts the node, so that memory that it used to store the file isn't measured.
  await first.stop()
  const node = await startNode({ dataDir: first.dataDir })
  const url = `${node.api.url}${target}`
  const [idle] = await peakRssAnon([node.pid], () => curl(node.api, '-r', '0-99', url))
  // Their beginning is enough: all of them run at the same time, and the memory of each is limited.
  const begin = () => curl(node.api, '--max-time', '20', url).catch(() => {})
  const [peak] = await peakRssAnon([node.pid], () =>
    Promise.all(Array.from({ length: DOWNLOADS }, begin)),
  )
  await node.destroy()
  const value = (peak! - idle!) / 1e6
  const unit = `MB more RssAnon during ${DOWNLOADS} downloads`
  report({ bench: 'http-memory', unit, value, target: '<= 200', reached: value <= 200 })
}

export async function run(): Promise<void> {
  const node = await startNode()
  await smallFiles(node)
  await firstPage(node)
  await transfers(node)
  await node.destroy()
  await manyDownloads()
}
