/**
 * The S3 service of one node: large files with curl, listings, and the end of an upload.
 * `BENCH_S3=list,complete,large` selects measures. `rivals.ts` has clusters.
 */
import { execFile } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import type { S3Access } from '../test/support/s3-client.js'
import { bareServer } from './bare-server.js'
import {
  GIB,
  MIB,
  median,
  note,
  publish,
  ROUNDS,
  randomFile,
  rate,
  report,
  startNode,
} from './harness.js'
import { firstText, LightClient } from './s3-client.js'
import { type S3Server, serverOf, using } from './s3-servers.js'

const SIZE = Number(process.env.BENCH_S3_BYTES ?? GIB)
const CONNECTIONS = 64
const KEYS = Number(process.env.BENCH_S3_KEYS ?? 100_000)
const PARTS = Number(process.env.BENCH_S3_PARTS ?? 10_000)

const execute = promisify(execFile)

async function oneNode(): Promise<S3Server> {
  return serverOf([await startNode()])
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
  const rounds: { own: Speeds; baseline: Speeds }[] = []
  for (let round = 0; round < ROUNDS; round++) {
    const published = await startNode()
    const put = await rate(SIZE, () => publish(published, file))
    await published.destroy()
    const get = await rate(SIZE, () => execute('curl', ['-sSf', '-o', '/dev/null', direct]))
    const own = await using(oneNode(), transfer)
    rounds.push({ own, baseline: { put, get } })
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
      target: `>= ${target}`,
      reached: ratio >= target,
    })
  }
  compare('put', 'publish', 0.6)
  compare('get', 'node:http sends the file', 0.5)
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
  const value = await using(oneNode(), listRate)
  const target = { target: '>= 50000', reached: value >= 50_000 }
  report({ bench: 's3-list', unit: 'keys/s', value, keys: KEYS, ...target })
}

/**
 * All parts are copies of one object, because different ones would take 50 GB. The node handles
 * each part by itself all the same.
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
  for (let round = 0; round < ROUNDS; round++) times.push(await using(oneNode(), completionMs))
  const value = median(times)
  const target = { target: '<= 200', reached: value <= 200 }
  const rounds = times.map(Math.ceil)
  report({ bench: 's3-complete', unit: 'ms', value, rounds, parts: PARTS, ...target })
}

export async function run(): Promise<void> {
  for (const [name, work] of Object.entries({ list, complete, large })) {
    if (process.env.BENCH_S3?.split(',').includes(name) === false) continue
    note(name)
    await work()
  }
  process.exit(0)
}
