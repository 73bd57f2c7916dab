/**
 * The CPU time of a thumbnail of 12 megapixels beside the baseline, and the time for the capture
 * times of a folder of 20,000 photos.
 */
import { randomBytes } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { BASELINE, buildBaseline } from './builds.js'
import { put } from './cluster.js'
import { COST_RATIO_MAX } from './comparison.js'
import {
  type BenchNode,
  execute,
  MIB,
  median,
  note,
  processorSeconds,
  ROOT,
  ROUNDS,
  report,
  rssAnon,
  seconds,
  startNode,
  tempPath,
} from './harness.js'

/** The tiles on one screen. The start of the decoder is divided among them. */
const THUMBNAILS = 20
const PHOTOS = 20_000
/** Longer than the time after which an idle decoder ends. */
const IDLE_MS = 12_000

/** Sends a request to the node, and throws unless the response has a body. */
export async function request(
  node: BenchNode,
  target: string,
  init: RequestInit = {},
): Promise<Response> {
  const headers = { authorization: `Bearer ${node.api.token}` }
  const response = await fetch(`${node.api.url}/v1/${target}`, { ...init, headers })
  if (!response.ok || response.status === 204)
    throw new Error(`${target}: status ${response.status}`)
  return response
}

async function phonePhoto(): Promise<Uint8Array> {
  const file = tempPath('photo')
  await execute(process.execPath, [path.join(ROOT, 'bench/phone-photo.mjs'), file])
  return fs.readFileSync(file)
}

/**
 * Returns the CPU seconds of the node and its children, and the memory that the node keeps
 * afterwards.
 */
async function makeThumbnails(bin: string | undefined, photo: Uint8Array) {
  const node = await startNode({ bin })
  for (let index = 0; index < THUMBNAILS; index++) {
    // The bytes after the end of the picture give each file its own CID.
    await request(node, `files/${index}.jpg`, {
      method: 'PUT',
      body: Buffer.concat([photo, randomBytes(8)]),
    })
  }
  await sleep(IDLE_MS)
  const before = { cpu: processorSeconds(node.pid), bytes: rssAnon(node.pid) }
  const totals: number[] = []
  for (let index = 0; index < THUMBNAILS; index++) {
    await (await request(node, `thumbnails/${index}.jpg`)).arrayBuffer()
    totals.push(processorSeconds(node.pid) - before.cpu)
  }
  // The time of a child that has ended is no longer counted.
  if (totals.some((total, index) => total < (totals[index - 1] ?? 0)))
    throw new Error('the decoder was restarted')
  await sleep(IDLE_MS)
  const keptMib = (rssAnon(node.pid) - before.bytes) / MIB
  await node.destroy()
  return { first: totals[0]!, mean: totals.at(-1)! / THUMBNAILS, keptMib }
}

async function measureThumbnails(earlier: string): Promise<void> {
  const photo = await phonePhoto()
  note(`the photo has ${photo.length} bytes`)
  const rounds = []
  for (let round = 0; round < ROUNDS; round++) {
    rounds.push({
      now: await makeThumbnails(undefined, photo),
      before: await makeThumbnails(earlier, photo),
    })
  }
  const value = median(rounds.map(({ now }) => now.mean))
  const baseline = median(rounds.map(({ before }) => before.mean))
  report({
    bench: 'thumbnail-12-megapixels',
    unit: 'CPU s',
    value,
    baseline,
    against: BASELINE,
    ratio: value / baseline,
    first: median(rounds.map(({ now }) => now.first)),
    baselineFirst: median(rounds.map(({ before }) => before.first)),
    keptMib: median(rounds.map(({ now }) => now.keptMib)),
    baselineKeptMib: median(rounds.map(({ before }) => before.keptMib)),
    target: `<= ${COST_RATIO_MAX} x`,
    reached: value <= COST_RATIO_MAX * baseline,
  })
}

/** Returns a small JPEG whose camera recorded this time. */
export function photoTakenAt(ms: number): Buffer {
  const photo = fs.readFileSync(path.join(ROOT, 'test/fixtures/photos/small.jpg'))
  const time = new Date(ms).toISOString().slice(0, 19)
  photo.write(time.replaceAll('-', ':').replace('T', ' '), photo.indexOf('2019:03:02'))
  return photo
}

/** Writes small photos, each taken an hour before the last. */
function cameraFolder(): string {
  const folder = tempPath('camera')
  fs.mkdirSync(folder)
  for (let index = 0; index < PHOTOS; index++)
    fs.writeFileSync(path.join(folder, `${index}.jpg`), photoTakenAt(Date.UTC(2020, 0, 1, -index)))
  return folder
}

async function timesPage(node: BenchNode, query: string) {
  const page = (await (await request(node, `capture-times?${query}`)).json()) as {
    times: object
    next?: string
  }
  return { count: Object.keys(page.times).length, next: page.next }
}

/** Waits until the node has read the capture times of all its photos. */
export async function untilIndexed(node: BenchNode): Promise<void> {
  const isIdle = async () =>
    (await node.client.node.listWorkers({})).workers.some(
      ({ name, state }) => name === 'capture-times' && state === 'idle',
    )
  while (!(await isIdle())) await sleep(200)
}

/** Measures the first opening of a folder after its upload. */
async function measureFolder(): Promise<void> {
  const folder = cameraFolder()
  const name = `/${path.basename(folder)}`
  const node = await startNode()
  await put(node, folder, true)
  const indexingSeconds = await seconds(() => untilIndexed(node))
  let [requests, dated] = [0, 0]
  const value = await seconds(async () => {
    for (let after: string | undefined = ''; after !== undefined; requests++) {
      const { count, next } = await timesPage(node, `folder=${name}&after=${after}`)
      dated += count
      after = next
    }
  })
  await node.destroy()
  report({
    bench: 'capture-times-20000-photos',
    unit: 's',
    value,
    requests,
    indexingSeconds,
    target: '<= 3 s',
    reached: value <= 3 && dated === PHOTOS,
  })
}

export async function run(): Promise<void> {
  const earlier = buildBaseline()
  if (earlier !== undefined) await measureThumbnails(earlier)
  await measureFolder()
}
