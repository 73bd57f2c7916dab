/**
 * The S3 service, and beside it SeaweedFS if the command `weed` is installed. curl transfers large files, and a client in
 * this process sends small requests. `BENCH_S3=list,complete,small,large` selects measures.
 */
import { execFile } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import type { S3Access } from '../test/support/s3-client.js'
import { COPIES, destroy, startCluster } from './cluster.js'
import {
  type BenchNode,
  GIB,
  MIB,
  median,
  note,
  processorSeconds,
  publish,
  ROUNDS,
  randomFile,
  rate,
  report,
  startNode,
} from './harness.js'
import { bareServer } from './http.js'
import { firstText, LightClient } from './s3-client.js'
import { type S3Server, seaweedVersion, startSeaweed } from './seaweedfs.js'

const SIZE = Number(process.env.BENCH_S3_BYTES ?? GIB)
const SMALL_BYTES = 4096
const SMALL_PUTS = Number(process.env.BENCH_S3_PUTS ?? 3000)
const CONNECTIONS = 64
const KEYS = Number(process.env.BENCH_S3_KEYS ?? 100_000)
const PARTS = Number(process.env.BENCH_S3_PARTS ?? 10_000)

const execute = promisify(execFile)

/** Requests go to the first node. It has the bucket `bench`. */
async function serverOf(nodes: BenchNode[]): Promise<S3Server> {
  const { endpoint, id, secret } = await nodes[0]!.client.s3.createKey({})
  const access = { endpoint, id, secret }
  await new LightClient(access).send('PUT', '/bench')
  return { access, pids: nodes.map(({ pid }) => pid), destroy: () => destroy(nodes) }
}

async function oneNode(): Promise<S3Server> {
  return serverOf([await startNode()])
}

async function measure<T>(starting: Promise<S3Server>, work: (server: S3Server) => Promise<T>) {
  const server = await starting
  try {
    return await work(server)
  } finally {
    await server.destroy()
  }
}

/** The same measure with SeaweedFS. Undefined if it isn't installed. */
async function beside<T>(work: (server: S3Server) => Promise<T>): Promise<T | undefined> {
  return seaweedVersion === undefined ? undefined : measure(startSeaweed(), work)
}

/** Runs `work` for all numbers below `count`, some at the same time. */
async function forAll(count: number, work: (n: number) => Promise<unknown>): Promise<void> {
  let next = 0
  const worker = async () => {
    while (next < count) await work(next++)
  }
  await Promise.all(Array.from({ length: CONNECTIONS }, worker))
}

function curl({ endpoint, id, secret }: S3Access, ...parameters: string[]) {
  return execute('curl', [
    ...['-sSf', '-o', '/dev/null', '--aws-sigv4', 'aws:amz:us-east-1:s3'],
    ...['--user', `${id}:${secret}`, '-H', 'x-amz-content-sha256: UNSIGNED-PAYLOAD'],
    ...[...parameters, `${endpoint}/bench/large`],
  ])
}

async function large(): Promise<void> {
  const file = randomFile(SIZE)
  const bare = await bareServer(path.dirname(file))
  const direct = `${bare.url}/${path.basename(file)}`
  const transfer = async ({ access }: S3Server) => ({
    put: await rate(SIZE, () => curl(access, '-T', file)),
    get: await rate(SIZE, () => curl(access)),
  })
  type Speeds = Awaited<ReturnType<typeof transfer>>
  const rounds: { own: Speeds; baseline: Speeds; other: Speeds | undefined }[] = []
  for (let round = 0; round < ROUNDS; round++) {
    const published = await startNode()
    const put = await rate(SIZE, () => publish(published, file))
    await published.destroy()
    const get = await rate(SIZE, () => execute('curl', ['-sSf', '-o', '/dev/null', direct]))
    const own = await measure(oneNode(), transfer)
    rounds.push({ own, baseline: { put, get }, other: await beside(transfer) })
  }
  bare.stop()
  fs.rmSync(file)
  const compare = (way: keyof Speeds, against: string, target: number) => {
    const ratio = median(rounds.map(({ own, baseline }) => own[way] / baseline[way]))
    report({
      bench: `s3-${way}`,
      unit: 'MB/s',
      value: median(rounds.map(({ own }) => own[way])),
      baseline: median(rounds.map(({ baseline }) => baseline[way])),
      against,
      ratio,
      seaweedfs: seaweedVersion && median(rounds.map(({ other }) => other![way])),
      target: `>= ${target}`,
      reached: ratio >= target,
    })
  }
  compare('put', 'publish', 0.6)
  compare('get', 'node:http sends the file', 0.5)
}

/** All rounds use the same server. In the first one, V8 still compiles the code of the nodes. */
async function putRates({ access, pids }: S3Server) {
  const s3 = new LightClient(access)
  const put = (key: string) =>
    s3.send('PUT', `/bench/${key}`, { body: Buffer.alloc(SMALL_BYTES, `${key} `) })
  const usedMs = () => pids.reduce((sum, pid) => sum + 1000 * processorSeconds(pid), 0)
  await forAll(200, (n) => put(`first/${n}`))
  const [rates, costs]: [number[], number[]] = [[], []]
  for (let round = 0; round < ROUNDS; round++) {
    const [startedAt, beforeMs] = [performance.now(), usedMs()]
    await forAll(SMALL_PUTS, (n) => put(`${round}/${n}`))
    rates.push(SMALL_PUTS / ((performance.now() - startedAt) / 1000))
    costs.push((usedMs() - beforeMs) / SMALL_PUTS)
  }
  return { value: median(rates), rounds: rates.map(Math.floor), processorMsEach: median(costs) }
}

/** The target is for three nodes. A fourth gets no copies, but its work for the metadata needs the same processors. */
async function small(): Promise<void> {
  const own = await measure(startCluster(COPIES).then(serverOf), putRates)
  const withFourNodes = (await measure(startCluster(4).then(serverOf), putRates)).value
  const seaweedfs = (await beside(putRates))?.value
  const target = { target: '>= 800', reached: own.value >= 800 }
  report({ bench: 's3-small-puts', unit: 'PUT/s', ...own, withFourNodes, seaweedfs, ...target })
}

async function listRate({ access }: S3Server): Promise<number> {
  const s3 = new LightClient(access)
  await forAll(KEYS, (n) => s3.send('PUT', `/bench/keys/${n}`))
  const rates: number[] = []
  for (let round = 0; round < ROUNDS; round++) {
    const startedAt = performance.now()
    let listed = 0
    for (let token: string | undefined = ''; token !== undefined; ) {
      const after: string = token && `continuation-token=${encodeURIComponent(token)}&`
      const answer = await s3.send('GET', `/bench?${after}list-type=2&prefix=keys%2F`)
      listed += Number(firstText(answer, 'KeyCount'))
      token = firstText(answer, 'NextContinuationToken')
    }
    if (listed !== KEYS) throw new Error(`${listed} of ${KEYS} keys were listed`)
    rates.push(listed / ((performance.now() - startedAt) / 1000))
  }
  return median(rates)
}

async function list(): Promise<void> {
  const value = await measure(oneNode(), listRate)
  const seaweedfs = await beside(listRate)
  const target = { target: '>= 50000', reached: value >= 50_000 }
  report({ bench: 's3-list', unit: 'keys/s', value, keys: KEYS, seaweedfs, ...target })
}

/**
 * All parts are copies of one object, because different ones would take 50 GB. The node handles each part by itself all
 * the same. SeaweedFS would copy the bytes, so it is left out.
 */
async function completionMs({ access }: S3Server): Promise<number> {
  const s3 = new LightClient(access)
  const source = await s3.send('PUT', '/bench/part', { body: Buffer.alloc(5 * MIB, 'part') })
  const etag = /^etag: *(.*)$/im.exec(source.head)![1]
  const id = firstText(await s3.send('POST', '/bench/all?uploads='), 'UploadId')
  const headers = { 'x-amz-copy-source': '/bench/part' }
  await forAll(PARTS, async (n) => {
    await s3.send('PUT', `/bench/all?partNumber=${n + 1}&uploadId=${id}`, { headers })
  })
  const parts = Array.from(
    { length: PARTS },
    (_, n) => `<Part><PartNumber>${n + 1}</PartNumber><ETag>${etag}</ETag></Part>`,
  )
  const body = `<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`
  const startedAt = performance.now()
  await s3.send('POST', `/bench/all?uploadId=${id}`, { body })
  return performance.now() - startedAt
}

/** Each round has a new node. */
async function complete(): Promise<void> {
  const times: number[] = []
  for (let round = 0; round < ROUNDS; round++) times.push(await measure(oneNode(), completionMs))
  const value = median(times)
  const target = { target: '<= 200', reached: value <= 200 }
  const rounds = times.map(Math.ceil)
  report({ bench: 's3-complete', unit: 'ms', value, rounds, parts: PARTS, ...target })
}

export async function run(): Promise<void> {
  const known = seaweedVersion && `beside SeaweedFS ${seaweedVersion}, with one copy and no fsync`
  note(known ?? 'without SeaweedFS: there is no command `weed`')
  for (const [name, work] of Object.entries({ list, complete, small, large })) {
    if (process.env.BENCH_S3?.split(',').includes(name) === false) continue
    note(name)
    await work()
  }
  process.exit(0)
}
