/** The steps that change files. */
import { between, MIB, randomBytes, sha256 } from '../support/data.js'
import { hashOf, INSUFFICIENT_STORAGE, request, SHORT_TIMEOUT_MS, UNAVAILABLE } from './files.js'
import type { Household } from './household.js'
import { recordGuarantees } from './invariants.js'
import { heal, untilHealthy } from './owner.js'
import { type Step, timesDone, when } from './step.js'

const FILLER_BYTES = 12 * MIB
/** Enough to fill any drive of this test. With an overflow, a drive never becomes full. */
const FILLERS_MAX = 40
const FILLERS_WITH_OVERFLOW = 16

/** Stops requiring the version of a file that the owner is about to replace or delete. */
async function release(home: Household, name: string): Promise<void> {
  if (!home.ledger.versions.some((version) => version.name === name)) return
  // Another branch of the history may have a version that the owner has not seen. It must survive.
  home.ledger.release(name, await hashOf(home.server, `/${name}`))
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
  if (isOk) {
    const media = [...home.mediaOf(server), ...(home.oldServer?.media ?? [])]
    const guarantees = { server: { media, tolerated: 0 } }
    ledger.versions.push({ name, sha256: hash, guarantees, listedOn: [server.system.medium] })
  } else if (isHealthy && status !== INSUFFICIENT_STORAGE) {
    throw new Error(`invariant 3: a healthy drive refused /${name}: ${status} ${bytes}`)
  }
  return isOk
}

async function remove(home: Household, name: string): Promise<void> {
  await release(home, name)
  const { status } = await request(home.server, 'DELETE', `/${name}`, {
    timeoutMs: SHORT_TIMEOUT_MS,
  })
  home.log(`DELETE /${name}: ${status}`)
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
      const written: string[] = []
      for (let at = 0; at < (isOverflow ? FILLERS_WITH_OVERFLOW : FILLERS_MAX); at++) {
        const name = `filler-${at}.bin`
        if (!(await upload(home, name, randomBytes(FILLER_BYTES, -1 - at)))) break
        written.push(name)
      }
      if (!isOverflow) {
        for (const name of written.slice(2)) await remove(home, name)
        await home.server.ok(['trash', 'empty', '--all', '--force'])
        await home.server.run(['gc'])
      }
      await untilHealthy(home, Date.now())
    },
  },
}
