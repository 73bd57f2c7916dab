/**
 * The memory and the requests of `vault prune`, beside the baseline in the same run, on one MinIO
 * on loopback.
 *
 * The vault has five snapshots, of which four have expired. Half of the files were removed, so the
 * prune deletes some packs and repacks others. Each node restarts before the prune, so that the
 * backups don't count towards its memory. `BENCH_ROUNDS` sets the rounds (3), and `BENCH_FILES` the
 * number of small files (20,000).
 */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import fs from 'node:fs'
import http from 'node:http'
import type { AddressInfo } from 'node:net'
import type { S3Access } from '../test/support/s3-client.js'
import { BASELINE, buildBaseline } from './builds.js'
import { Figures, OWN, reportComparison, SAME_COST } from './comparison.js'
import { BIN, commandOf, execute, MIB, note, peakRssAnon, startNode, tempPath } from './harness.js'
import { loginOf, minio, singleMinio, using } from './s3-servers.js'

const ROUNDS = Number(process.env.BENCH_ROUNDS ?? 3)
const SMALL_FILES = Number(process.env.BENCH_FILES ?? 20_000)
const LARGE_FILES = 80
const BACKUPS = 4
const UNITS = { memory: 'MB', requests: 'requests' }

export async function run(): Promise<void> {
  if (minio.version() === undefined) return note('skipped, because minio is not installed')
  const earlier = buildBaseline()
  if (earlier === undefined) return
  const folders = Array.from({ length: BACKUPS }, writeFolder)
  const figures = new Figures<keyof typeof UNITS>()
  for (let round = 1; round <= ROUNDS; round++) {
    await using(singleMinio(), async ({ access }) => {
      for (const [name, bin] of Object.entries({ [OWN]: BIN, [BASELINE]: earlier })) {
        const { memory, requests, output } = await measure(name, bin, folders, access)
        note(`round ${round}, ${name}: ${memory.toFixed(0)} MB, ${requests} requests; ${output}`)
        figures.add('memory', name, memory)
        figures.add('requests', name, requests)
      }
    })
  }
  for (const [figure, rounds] of figures)
    reportComparison(`prune-${figure}`, rounds, { unit: UNITS[figure], must: SAME_COST })
  process.exit(0)
}

/** Writes the new files of one backup. Those in `goes` are removed before the prune. */
function writeFolder(): string {
  const folder = tempPath('files')
  for (const [part, largeShare] of Object.entries({ stays: 0.25, goes: 0.75 })) {
    const write = (count: number, sizeBytes: number) => {
      for (let at = 0; at < count / BACKUPS; at++) {
        const parent = `${folder}/${part}/${Math.floor(at / 100)}`
        fs.mkdirSync(parent, { recursive: true })
        fs.writeFileSync(`${parent}/${sizeBytes}-${at}`, randomBytes(sizeBytes))
      }
    }
    write(SMALL_FILES / 2, 4096)
    write(LARGE_FILES * largeShare, 3 * MIB)
  }
  return folder
}

async function measure(name: string, bin: string, folders: string[], access: S3Access) {
  const proxy = await countingProxy(access.endpoint)
  let node = await startNode({ bin })
  const env = { ...loginOf(access), DPS_PATH: node.dataDir }
  const dps = (command: string) => execute(...commandOf(bin, command.split(' ')), env)
  await dps(`vault add bench s3://bench/${name} --endpoint ${proxy.url}`)
  for (const [at, folder] of folders.entries()) {
    await dps(`put -r ${folder} /files-${at}`)
    await dps('vault run')
  }
  for (const at of folders.keys()) await dps(`rm -r /files-${at}/goes`)
  await dps('history retention set --all 0 --hourly 0 --daily 0 --force')
  await dps('vault run')
  await node.stop()

  node = await startNode({ bin, dataDir: node.dataDir })
  const before = proxy.requests()
  let output = ''
  const [peakBytes] = await peakRssAnon([node.pid], async () => {
    output = (await dps('vault prune')).trim()
  })
  const requests = proxy.requests() - before
  await node.destroy()
  proxy.close()
  return { memory: peakBytes! / 1e6, requests, output }
}

/** Forwards requests unchanged, including their signed `Host` header, and counts them. */
async function countingProxy(target: string) {
  let requests = 0
  const server = http.createServer((request, response) => {
    requests++
    const { method, headers } = request
    const forwarded = http.request(new URL(request.url!, target), { method, headers }, (reply) => {
      reply.pipe(response.writeHead(reply.statusCode!, reply.headers))
    })
    request.pipe(forwarded.on('error', () => response.destroy()))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    requests: () => requests,
    close: () => server.close().closeAllConnections(),
  }
}
