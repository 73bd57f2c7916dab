/**
 * The time until the first page of a timeline of 50,000 photos in 500 folders has arrived, compared
 * with that of one folder of 100 photos. The folders overlap in time, as those of several phones do,
 * so the first page takes its photos from 100 different folders.
 */
import fs from 'node:fs'
import path from 'node:path'
import { put } from './cluster.js'
import {
  type BenchNode,
  MIB,
  median,
  report,
  rssAnon,
  seconds,
  startNode,
  tempPath,
} from './harness.js'
import { photoTakenAt, request, untilIndexed } from './photos.js'

const FOLDERS = 500
const PHOTOS_PER_FOLDER = 100
const REQUESTS = 51
const HOUR_MS = 3_600_000

/** Writes a library whose photos are an hour apart and are dealt out to its folders in turn. */
function library(folders: number, newestMs: number): string {
  const root = tempPath('library')
  for (let index = 0; index < folders * PHOTOS_PER_FOLDER; index++) {
    const folder = folders === 1 ? root : path.join(root, `${index % folders}`)
    fs.mkdirSync(folder, { recursive: true })
    fs.writeFileSync(path.join(folder, `${index}.jpg`), photoTakenAt(newestMs - index * HOUR_MS))
  }
  return root
}

/** Returns the milliseconds until the node has sent a first page that covers all the photos. */
async function firstPageMs(node: BenchNode, folder: string, photos: number): Promise<number> {
  const read = async () => {
    const response = await request(node, `timeline?folder=/${path.basename(folder)}`)
    const page = (await response.json()) as { count: number; isPartial: boolean }
    if (page.isPartial) await read()
    else if (page.count < photos) throw new Error(`${page.count} of ${photos} photos are listed`)
  }
  return 1000 * (await seconds(read))
}

export async function run(): Promise<void> {
  const [large, small] = [library(FOLDERS, Date.UTC(2020, 0)), library(1, Date.UTC(2021, 0))]
  const node = await startNode()
  for (const folder of [large, small]) await put(node, folder, true)
  const indexingSeconds = await seconds(() => untilIndexed(node))
  const measure = async () => ({
    small: await firstPageMs(node, small, PHOTOS_PER_FOLDER),
    large: await firstPageMs(node, large, FOLDERS * PHOTOS_PER_FOLDER),
  })
  const bytesBefore = rssAnon(node.pid)
  const cold = await measure()
  const grownMib = (rssAnon(node.pid) - bytesBefore) / MIB
  const warm = []
  for (let index = 0; index < REQUESTS; index++) warm.push(await measure())
  const changed = []
  for (let index = 0; index < REQUESTS; index++) {
    // The photo is a copy, so that its capture time is cached.
    const upload = { method: 'PUT', body: photoTakenAt(Date.UTC(2020, 0)) }
    await request(node, `files/${path.basename(large)}/${index}/new.jpg`, upload)
    await request(node, `files/${path.basename(small)}/new-${index}.jpg`, upload)
    changed.push(await measure())
  }
  await node.destroy()
  const value = median(warm.map((each) => each.large))
  const baseline = median(warm.map((each) => each.small))
  report({
    bench: 'timeline-50000-photos',
    unit: 'ms',
    value,
    baseline,
    against: 'one folder of 100 photos',
    ratio: value / baseline,
    afterUpload: median(changed.map((each) => each.large)),
    baselineAfterUpload: median(changed.map((each) => each.small)),
    first: cold.large,
    baselineFirst: cold.small,
    grownMib,
    indexingSeconds,
    target: '<= 2 x',
    reached: value <= 2 * baseline,
  })
}
