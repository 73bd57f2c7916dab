/**
 * The `cool` task, which offloads files to the cold tier in steps. Each step is uploaded, read
 * back, added to the catalog, and only then released from the local disks. The stages of successive
 * steps are pipelined, so that uploads and downloads run at the same time.
 */
import { confirmedNow, DpsError, delay, SerialQueue, toDpsError } from '../../base/index.js'
import {
  checkExcludesNothing,
  coldTotalsOf,
  contentOf,
  type FileId,
  localBytesOf,
  type SizedContent,
  segmentsOf,
  type VaultRecord,
} from '../../metadata/index.js'
import { planRelease, type ReleaseStep } from '../plan/release.js'
import type { ScratchTable } from '../repository/scratch.js'
import { copyFiles, isListed, placeOfFile, readAllBack } from './copy-files.js'
import { hasHolders, type ReleasePlan, release } from './executor.js'
import { COOLED_FILES_MAX, type OffloadStep, OverflowSteps } from './overflow.js'
import { mergeTreePacks } from './repack.js'
import type { TaskOptions } from './report.js'
import { deleteRetired } from './retired.js'
import {
  dateUnlisted,
  FailedContents,
  lostTest,
  setMissingUseTimes,
  waitingGroups,
} from './tiering.js'
import type { VaultTurn } from './turn.js'

/**
 * Target size of one offloading step, in bytes. Files are released after each step, so that a full
 * cluster gets free space soon.
 */
const COOLED_BYTES = 256 * 2 ** 20
/**
 * Maximum number of offloading steps in the pipeline: one in each stage, plus one waiting to
 * upload.
 */
const STEPS_AT_ONCE = 4
/**
 * Maximum number of overflow steps in one task, which limits its memory and disk use. The next task
 * continues the work.
 */
const OVERFLOW_STEPS_MAX = 64
/**
 * Number of batches of retired objects to delete after each offloading step. It is more than one
 * step retires, so that any backlog shrinks.
 */
const DELETED_BATCHES = 2
/**
 * Interval at which to check for a new offloading step while others are in flight, because
 * concurrent writes may have added enough data for one.
 */
const POLL_MS = 100

/**
 * Moves the files that are due to cold storage. Their local copies are released only after every
 * byte has been read back from the vault and the catalog lists them.
 */
export async function cool(turn: VaultTurn, request: TaskOptions): Promise<void> {
  const { member, vault, options } = turn
  await dateUnlisted(turn)
  await turn.refresh({ isBrief: true })
  await turn.checkNothingRefused()
  const failed = new FailedContents(turn)
  const startMs = member.clock.monotonicMs()
  const due = stepsOf((await dueContents(turn, failed)).values())
  // The next task has to sort all due files again. Work for at least as long as the sorting took,
  // so that it doesn't dominate.
  const mayEndMs = 2 * member.clock.monotonicMs() - startMs
  const isUp = () => turn.isUp && member.clock.monotonicMs() >= mayEndMs
  const overflow = new OverflowSteps(vault.name, member.pressure)
  let overflowSteps = vault.settings.isOverflow ? OVERFLOW_STEPS_MAX : 0
  const nextStep = async (): Promise<OffloadStep | undefined> => {
    const step = overflowSteps > 0 ? await overflow.next(await turn.view(), options) : undefined
    if (step !== undefined) overflowSteps--
    return step ?? (await due.next()).value
  }
  let step = await nextStep()
  if (step === undefined) return failed.report(request)
  // Check again, because a cold policy and an exclusion that are set concurrently can both pass
  // their own checks.
  checkExcludesNothing(vault)
  if (coldTotalsOf(await turn.view(), vault.name).lost > 0) {
    throw new DpsError(
      'FAILED_PRECONDITION',
      "can't move more files to the vault while some of its cold files are missing",
      {
        hint: 'if this is an older copy of the vault, connect the right disk. To list the affected files, run: dps-node repair ls',
      },
    )
  }
  await turn.checkNothingNewer()
  if (!turn.isShared) await replaceTreePacks(turn).catch(unlessKept)
  const stages = new CoolingStages(turn, overflow, failed)
  try {
    while (step !== undefined || !stages.isEmpty) {
      if (step !== undefined) await stages.add(step)
      else await stages.progress(POLL_MS)
      step = isUp() ? undefined : await nextStep()
    }
  } finally {
    await stages.settled()
    await due.return(undefined)
  }
  await turn.commit({})
  await failed.report(request)
}

async function replaceTreePacks(turn: VaultTurn): Promise<void> {
  await mergeTreePacks(turn)
  if (turn.retired.size > 0) await deleteRetired(turn, { isBrief: true })
}

class CoolingStages {
  readonly #turn: VaultTurn
  readonly #steps: OverflowSteps
  readonly #failed: FailedContents
  readonly #readBacks = new SerialQueue()
  /**
   * The completion promises of the steps in flight, oldest first. If one step fails, all later ones
   * fail too.
   */
  readonly #running: Promise<void>[] = []
  #mayDelete = true

  constructor(turn: VaultTurn, steps: OverflowSteps, failed: FailedContents) {
    this.#turn = turn
    this.#steps = steps
    this.#failed = failed
  }

  get isEmpty(): boolean {
    return this.#running.length === 0
  }

  /**
   * Starts uploading a step, and resolves when the pipeline can accept the next one.
   *
   * @throws the error of any step that has failed
   */
  async add(step: OffloadStep): Promise<void> {
    const turn = this.#turn
    const view = await turn.view()
    const files = step.files.filter(({ fileId }) => isWarm(contentOf(view, fileId)))
    this.#steps.begin(step)
    const packer = await turn.sidePacker()
    const unread = await copyFiles(turn, files, packer)
    const { arrived } = await packer.send()
    const former = this.#running.at(-1)
    // Wait for the previous step, because segments that are already cold don't have to be read back
    // again with their file.
    const followsSegments = !step.relief && files.some(({ fileId }) => segmentsOf(view, fileId))
    const verifying = this.#readBacks.run(async () => {
      await Promise.all([arrived, followsSegments && former])
      return this.#verify(files, unread, step.relief !== undefined)
    })
    const ending = Promise.all([verifying, former]).then(async ([plan]) => {
      const verified = plan.steps.map(({ fileId }) => fileId)
      if (verified.length > 0) await release(turn, plan)
      this.#steps.end(step, verified)
      if (verified.length > 0) await turn.commitFailures((all) => all.filter(outlastsStep))
      await this.#deleteCatalogs()
      this.#running.shift()
    })
    // The error is thrown later, once this is the oldest step.
    ending.catch(() => {})
    this.#running.push(ending)
    while (this.#running.length >= STEPS_AT_ONCE) await this.#running[0]
  }

  /**
   * Waits until the oldest step has finished, but for at most `forMs`.
   *
   * @throws the error of that step if it fails
   */
  async progress(forMs: number): Promise<void> {
    await Promise.race([this.#running[0], delay(forMs, this.#turn.options)])
  }

  /** Waits until all steps have finished, whether they succeeded or failed. */
  async settled(): Promise<void> {
    await Promise.allSettled([...this.#running, this.#readBacks.settled()])
  }

  /**
   * Deletes superseded catalogs. Each step replaces one, so tens of thousands could pile up before
   * the next prune.
   */
  async #deleteCatalogs(): Promise<void> {
    if (!this.#mayDelete || this.#turn.isShared) return
    await deleteRetired(this.#turn, { isBrief: true, batchesMax: DELETED_BATCHES }).catch(
      (error) => {
        this.#mayDelete = false
        unlessKept(error)
      },
    )
  }

  /** Reads the files back from the store, and plans the release of those that are intact. */
  async #verify(
    files: readonly SizedContent[],
    unread: ReadonlyMap<SizedContent, string>,
    isForRoom: boolean,
  ): Promise<ReleasePlan & { steps: ReleaseStep[] }> {
    const turn = this.#turn
    const { losses } = turn.repository
    turn.repository.reader.clearCache()
    const skipped = new Map<SizedContent, FileId[]>()
    const unreturned = await readAllBack(turn, files, skipped)
    const view = await turn.view()
    const steps: ReleaseStep[] = []
    for (const file of files) {
      const { fileId } = file
      const isBack = !unreturned.has(file) && (await isListed(turn, fileId, { isReliably: true }))
      const facts = { fileId, hasHolders: hasHolders(view, fileId), isForRoom }
      const step = planRelease({ ...facts, vaultCopy: isBack ? 'read-back' : 'incomplete' })
      if (step !== undefined) steps.push({ ...step, skippedSegments: skipped.get(file) ?? [] })
      else if (isWarm(contentOf(view, fileId)))
        this.#failed.add(fileId, unread.get(file) ?? 'it could not be read back from the vault')
    }
    return { steps, losses }
  }
}

/**
 * Ignores errors from a store that doesn't allow deletion or has no space for a merged pack,
 * because the store may still accept files. Rethrows all other errors.
 */
function unlessKept(error: unknown): void {
  const codes = ['PERMISSION_DENIED', 'FAILED_PRECONDITION', 'RESOURCE_EXHAUSTED']
  if (!codes.includes(toDpsError(error).code)) throw error
}

/**
 * Checks whether a recorded failure should be kept after a successful offloading step. Offloading
 * failures and outages are cleared right away, because the step proves that the store works again
 * and the task may run for hours. A refused object is cleared only by reading that object.
 */
function outlastsStep({
  task,
  isUnreadable,
  refused,
}: VaultRecord['state']['failures'][number]): boolean {
  return Boolean(refused) || (task !== 'cool' && !isUnreadable)
}

function isWarm(content: { vault?: string | undefined } | undefined): boolean {
  return content !== undefined && content.vault === undefined
}

/**
 * Returns the files and segments that are due for offloading, sorted by their position in the
 * packs. A segmented file comes after its segments.
 */
async function dueContents(
  turn: VaultTurn,
  failed: FailedContents,
): Promise<ScratchTable<SizedContent>> {
  const { member, repository, vault, options } = turn
  const view = await turn.view()
  const isLost = await lostTest(member, view)
  const due = repository.index.scratch.table<SizedContent>()
  for await (const { contents, afterMs } of waitingGroups(view, vault, options)) {
    const unused = () => contents({ fromMs: 1, untilMs: confirmedNow(member.clock) - afterMs + 1 })
    await setMissingUseTimes(member, unused(), options)
    for await (const { fileId, content } of unused()) {
      if (isLost(fileId)) failed.add(fileId, 'no node has it')
      else {
        const place = `${Number(content.extent === undefined)}${await placeOfFile(turn, fileId)}`
        await due.push({ fileId, sizeBytes: localBytesOf(view, fileId) }, place)
      }
    }
  }
  return due
}

async function* stepsOf(all: AsyncIterable<SizedContent>): AsyncGenerator<OffloadStep> {
  let files: SizedContent[] = []
  let bytes = 0
  for await (const file of all) {
    bytes += file.sizeBytes
    if (files.push(file) < COOLED_FILES_MAX && bytes < COOLED_BYTES) continue
    yield { files }
    files = []
    bytes = 0
  }
  if (files.length > 0) yield { files }
}
