/** The steps that change files. */
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { between, KIB, MIB, randomBytes, sha256 } from '../support/data.js'
import { jsonLines } from '../support/processes.js'
import { tempDir } from '../support/temp.js'
import { sampleOf } from './chunk-tables.js'
import {
  hashOf,
  INSUFFICIENT_STORAGE,
  listFiles,
  request,
  SHORT_TIMEOUT_MS,
  UNAVAILABLE,
} from './files.js'
import type { Household } from './household.js'
import { checkSpace, measureFull, recordGuarantees, usedBytes } from './invariants.js'
import type { Version } from './ledger.js'
import { heal, untilHealthy } from './owner.js'
import { type Step, timesDone, when } from './step.js'

const FILLER_BYTES = 12 * MIB
/** Enough to fill any drive of this test. With an overflow, a drive never becomes full. */
const FILLERS_MAX = 40
const FILLERS_WITH_OVERFLOW = 16
const PHOTO_BYTES = { min: 300 * KIB, max: 900 * KIB }
/** Enough for each of three disks to flush some of them from LevelDB's log to a table. */
const PHOTOS = 24
/** The imports that fill a drive get smaller, to use up what the refused ones have left. */
const FILLING_PHOTOS = [60, 8, 1]
const ALBUMS_MAX = 40

/** Stops requiring the version of a file that the owner is about to replace or delete. */
async function release(home: Household, name: string): Promise<void> {
  if (!home.ledger.versions.some((version) => version.name === name)) return
  // Another branch of the history may have a version that the owner has not seen. It must survive.
  home.ledger.release(name, await hashOf(home.server, `/${name}`))
}

function acknowledge(home: Household, file: Pick<Version, 'name' | 'sha256' | 'sample'>): void {
  const { server, oldServer, ledger } = home
  const media = [...home.mediaOf(server), ...(oldServer?.media ?? [])]
  const guarantees = { server: { media, tolerated: 0 } }
  ledger.versions.push({ ...file, guarantees, listedOn: [server.system.medium] })
}

/** Uploads a file, and returns whether the drive acknowledged it. */
async function upload(home: Household, name: string, body: Buffer): Promise<boolean> {
  const { server, ledger, isHealthy } = home
  const hash = sha256(body)
  await release(home, name)
  ledger.noteUpload(name, hash)
  const options = { body, ...(!isHealthy && { timeoutMs: SHORT_TIMEOUT_MS }) }
  const put = () => request(server, 'PUT', `/${name}`, options)
  let response = await put()
  // A busy machine can cause an election, after which a client is expected to retry.
  if (isHealthy && response.status === UNAVAILABLE) response = await heal(home).then(put)
  const { isOk, status, bytes } = response
  home.log(`PUT /${name}, ${body.length} bytes: ${isOk ? 'ok' : `${status} ${bytes}`}`)
  if (isOk) acknowledge(home, { name, sha256: hash })
  else if (isHealthy && status !== INSUFFICIENT_STORAGE)
    throw new Error(`invariant 3: a healthy drive refused /${name}: ${status} ${bytes}`)
  return isOk
}

/** Imports a new folder of photos, which form bundles. Returns false if the drive is full. */
async function importPhotos(home: Household, album: string, count: number): Promise<boolean> {
  const { server, ledger, random } = home
  const folder = tempDir('dps-photos-')
  const photos = Array.from({ length: count }, (_, at) => {
    const sizeBytes = between(random, PHOTO_BYTES.min, PHOTO_BYTES.max)
    const body = randomBytes(sizeBytes, between(random, 1, 2 ** 30))
    writeFileSync(join(folder, `${at}.jpg`), body)
    return { name: `${album}/${at}.jpg`, sha256: sha256(body), sample: sampleOf(body, random) }
  })
  for (const { name, sha256 } of photos) ledger.noteUpload(name, sha256)
  const { code, stdout, stderr } = await server.run(['put', '-r', folder, `/${album}`, '--json'])
  rmSync(folder, { recursive: true })
  const added = jsonLines(stdout).flatMap(({ event, path }) => (event === 'added' ? path : []))
  for (const photo of photos)
    if (code === 0 || added.includes(`/${photo.name}`)) acknowledge(home, photo)
  if (server.isProtected && stdout.includes('"copies":1,'))
    throw new Error(`invariant 4: a protected drive kept a single copy of /${album}`)
  if (code === 0 || /NO_SPACE|RESOURCE_EXHAUSTED/.test(stdout + stderr)) return code === 0
  throw new Error(
    `invariant 3: a healthy drive refused /${album}: ${stderr}${stdout.slice(-1_000)}`,
  )
}

async function remove(home: Household, name: string): Promise<void> {
  await release(home, name)
  const { status } = await request(home.server, 'DELETE', `/${name}`, {
    timeoutMs: SHORT_TIMEOUT_MS,
  })
  home.log(`DELETE /${name}: ${status}`)
}

/** Deletes files permanently. */
async function erase({ server, ledger }: Household, paths: readonly string[]): Promise<void> {
  for (const path of paths) ledger.release(path.slice(1), undefined)
  if (paths.length > 0) await server.ok(['rm', ...paths])
  await server.ok(['trash', 'empty', '--all', '--force'])
}

function anyName({ ledger, random }: Household): string | undefined {
  return ledger.versions[between(random, 0, ledger.versions.length - 1)]?.name
}

/** Writes a small file, a large one, one whose content recurs, and overwrites an existing one. */
export async function writeFiles(home: Household): Promise<void> {
  const { random, history } = home
  const content = (min: number, max: number) =>
    randomBytes(between(random, min, max), between(random, 1, 2 ** 30))
  const existing = anyName(home)
  const files: [string, Buffer][] = [
    [`note-${history.length}.txt`, content(1, 20_000)],
    [`video-${history.length}.mp4`, content(MIB, 4 * MIB)],
    [`copy-${history.length}.jpg`, randomBytes(400_000, between(random, 1, 2))],
  ]
  if (existing !== undefined) files.push([existing, content(1, 600_000)])
  await home.server.boot()
  let sinceMs = Date.now()
  for (const [name, body] of files) {
    if (!(await upload(home, name, body))) break
    sinceMs = Date.now()
  }
  if (home.isHealthy) recordGuarantees(home, await heal(home, sinceMs), true)
}

/** The owner doesn't use a server that has no installation, or before announcing its restore. */
const isUsable = ({ trouble }: Household) => !trouble.needsReinstall && !trouble.announcesRestore

export const FILE_STEPS: Record<string, Step> = {
  write: {
    // An image is only outdated, and a branch only diverges, if something is written after it.
    weight: ({ history }) => {
      const last = history.at(-1) ?? ''
      return /^(image|spare-off|repair)/.test(last) ? 0.6 : last === 'write' ? 0.02 : 0.12
    },
    variants: (home) => when(isUsable(home)),
    run: writeFiles,
  },

  import: {
    weight: (home) => {
      if (!home.server.isProtected) return 0.03
      return timesDone(home, 'import') === 0 ? 1 : home.history.at(-1) === 'image' ? 0.5 : 0.03
    },
    variants: (home) => when(home.isHealthy),
    async run(home) {
      await importPhotos(home, `photos-${home.history.length}`, PHOTOS)
      recordGuarantees(home, await heal(home, Date.now()), true)
    },
  },

  delete: {
    weight: () => 0.04,
    variants: (home) => when(isUsable(home) && home.ledger.versions.length > 0),
    async run(home) {
      await home.server.boot()
      await remove(home, anyName(home)!)
    },
  },

  /** Writes until the drive is full, and then deletes most of those files unless they overflow. */
  fill: {
    weight: ({ vault }) => (vault?.isOverflow ? 0.5 : 0.02),
    variants: (home) => when(home.isHealthy && timesDone(home, 'fill') === 0),
    async run(home) {
      const isOverflow = home.vault?.isOverflow === true
      const before = usedBytes(home)
      const written: string[] = []
      for (let at = 0; at < (isOverflow ? FILLERS_WITH_OVERFLOW : FILLERS_MAX); at++) {
        const name = `filler-${at}.bin`
        if (!(await upload(home, name, randomBytes(FILLER_BYTES, -1 - at)))) break
        written.push(name)
      }
      if (!isOverflow) {
        const full = measureFull(home)
        for (const name of written.slice(2)) await remove(home, name)
        await home.server.ok(['trash', 'empty', '--all', '--force'])
        await home.server.run(['gc'])
        if (written.length > 2)
          await checkSpace(home, full, (full.bytes - before) * (1 - 2 / written.length))
      }
      await untilHealthy(home, Date.now())
    },
  },

  /** Fills the drive with photos, and deletes five of every six, so that no bundle becomes empty. */
  hoard: {
    weight: ({ server }) => (server.disks.length > 2 ? 0.25 : 0.02),
    variants: (home) =>
      when(
        home.isHealthy &&
          home.server.isProtected &&
          !home.vault?.isOverflow &&
          timesDone(home, 'hoard') === 0,
      ),
    async run(home) {
      const before = usedBytes(home)
      let [albums, bundled] = [0, 0]
      for (const count of FILLING_PHOTOS) {
        while (albums < ALBUMS_MAX)
          if (!(await importPhotos(home, `hoard-${albums++}`, count))) break
        bundled ||= Math.max(1, albums - 1)
        await home.server.run(['gc'])
      }
      const full = measureFull(home)
      // The last photos have full copies, so deleting them would free space without a compaction.
      const photos = (await listFiles(home.server)).filter((path) => path.startsWith('/hoard-'))
      const isBundled = (path: string) => Number(/\d+/.exec(path)) < bundled
      const deleted = photos.filter(isBundled).filter((_, at) => at % 6 > 0)
      await erase(home, deleted)
      if (deleted.length > 0)
        await checkSpace(home, full, ((full.bytes - before) * deleted.length) / photos.length)
      await erase(
        home,
        photos.filter((path) => !isBundled(path)),
      )
      await untilHealthy(home, Date.now())
    },
  },
}
