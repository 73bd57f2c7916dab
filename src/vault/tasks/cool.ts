/**
 * Moves contents into the cold tier, in steps. A step is uploaded, read back, named in the catalog, and only then
 * released. These stages of successive steps overlap, so both directions of the line are busy.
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
import { COOLED_FILES_MAX, type CoolingStep, OverflowSteps } from './overflow.js'
import { mergeTreePacks } from './repack.js'
import type { TaskOptions } from './report.js'
import { deleteRetired } from './retired.js'
import { date, dateUnlisted, lostTest, UndoneContents, waitingGroups } from './tiering.js'
import type { VaultTurn } from './turn.js'

/** After this many bytes, contents become cold although more are due, so that a full cluster gets room soon. */
const COOLED_BYTES = 256 * 2 ** 20
/** One for each stage, and one that waits for the line. */
const STEPS_AT_ONCE = 4
/** Limits what a task keeps in the memory and on the disk. The next task goes on. */
const OVERFLOW_STEPS_MAX = 64
/** More than a step retires, so that those of times without deletions go too. */
const DELETED_BATCHES = 2
/** While steps are on their way, writers may bring enough for another one. */
const LOOK_MS = 100

/** The holders are released only after every byte was read back from the vault, and the catalog names the content. */
export async function cool(turn: VaultTurn, request: TaskOptions): Promise<void> {
  const { member, vault, options } = turn
  await dateUnlisted(turn)
  await turn.look({ isBrief: true })
  await turn.checkNothingRefused()
  const failed = new UndoneContents(turn)
  const startMs = member.clock.monotonicMs()
  const due = stepsOf((await dueContents(turn, failed)).values())
  // The next task sorts all due contents again. That must not take most of the time.
  const mayEndMs = 2 * member.clock.monotonicMs() - startMs
  const isUp = () => turn.isUp && member.clock.monotonicMs() >= mayEndMs
  const overflow = new OverflowSteps(vault.name, member.pressure)
  let overflowSteps = vault.settings.isOverflow ? OVERFLOW_STEPS_MAX : 0
  const nextStep = async (): Promise<CoolingStep | undefined> => {
    const step = overflowSteps > 0 ? await overflow.next(await turn.view(), options) : undefined
    if (step !== undefined) overflowSteps--
    return step ?? (await due.next()).value
  }
  let step = await nextStep()
  if (step === undefined) return failed.report(request)
  // A cold policy and an exclusion that are set at the same moment can both pass their checks.
  checkExcludesNothing(vault)
  if (coldTotalsOf(await turn.view(), vault.name).lost > 0) {
    throw new DpsError('FAILED_PRECONDITION', 'it takes no more of them while it lacks some', {
      hint: 'if it is an older copy, connect the right disk. List the files: dps-node repair ls',
    })
  }
  await turn.checkNothingNewer()
  if (!turn.isShared) await replaceTreePacks(turn).catch(unlessKept)
  const stages = new CoolingStages(turn, overflow, failed)
  try {
    while (step !== undefined || !stages.isEmpty) {
      if (step !== undefined) await stages.add(step)
      else await stages.progress(LOOK_MS)
      step = isUp() ? undefined : await nextStep()
    }
  } finally {
    await stages.settled()
    await due.return(undefined)
  }
  await turn.note({})
  await failed.report(request)
}

async function replaceTreePacks(turn: VaultTurn): Promise<void> {
  await mergeTreePacks(turn)
  if (turn.retired.size > 0) await deleteRetired(turn, { isBrief: true })
}

class CoolingStages {
  readonly #turn: VaultTurn
  readonly #steps: OverflowSteps
  readonly #failed: UndoneContents
  readonly #readBacks = new SerialQueue()
  /** The ends of the steps, the oldest first. After one has failed, all later ones fail. */
  readonly #running: Promise<void>[] = []
  #mayDelete = true

  constructor(turn: VaultTurn, steps: OverflowSteps, failed: UndoneContents) {
    this.#turn = turn
    this.#steps = steps
    this.#failed = failed
  }

  get isEmpty(): boolean {
    return this.#running.length === 0
  }

  /** Resolves when the next step can be added. @throws the error of any step */
  async add(step: CoolingStep): Promise<void> {
    const turn = this.#turn
    const view = await turn.view()
    const files = step.files.filter(({ fileId }) => isWarm(contentOf(view, fileId)))
    this.#steps.begin(step)
    const packer = await turn.sidePacker()
    const unread = await copyFiles(turn, files, packer)
    const { arrived } = await packer.send()
    const former = this.#running.at(-1)
    // Segments that are cold need not be read back again with their file.
    const followsSegments = !step.relief && files.some(({ fileId }) => segmentsOf(view, fileId))
    const verifying = this.#readBacks.run(async () => {
      await Promise.all([arrived, followsSegments && former])
      return this.#verify(files, unread, step.relief !== undefined)
    })
    const ending = Promise.all([verifying, former]).then(async ([plan]) => {
      const verified = plan.steps.map(({ fileId }) => fileId)
      if (verified.length > 0) await release(turn, plan)
      this.#steps.end(step, verified)
      if (verified.length > 0) await turn.noteFailures((all) => all.filter(outlastsStep))
      await this.#deleteCatalogs()
      this.#running.shift()
    })
    // Its error is thrown when it is the oldest step.
    ending.catch(() => {})
    this.#running.push(ending)
    while (this.#running.length >= STEPS_AT_ONCE) await this.#running[0]
  }

  /** Waits until a step has ended, but no longer than this. @throws its error */
  async progress(forMs: number): Promise<void> {
    await Promise.race([this.#running[0], delay(forMs, this.#turn.options)])
  }

  /** Resolves when nothing runs any more, also after a failure. */
  async settled(): Promise<void> {
    await Promise.allSettled([...this.#running, this.#readBacks.settled()])
  }

  /** Each step replaces a catalog. Until the next prune, they could be tens of thousands. */
  async #deleteCatalogs(): Promise<void> {
    if (!this.#mayDelete || this.#turn.isShared) return
    await deleteRetired(this.#turn, { isBrief: true, batchesMax: DELETED_BATCHES }).catch(
      (error) => {
        this.#mayDelete = false
        unlessKept(error)
      },
    )
  }

  /** Reads the files back from the store, and plans the release of those that have arrived intact. */
  async #verify(
    files: readonly SizedContent[],
    unread: ReadonlyMap<SizedContent, string>,
    isForRoom: boolean,
  ): Promise<ReleasePlan & { steps: ReleaseStep[] }> {
    const turn = this.#turn
    const { losses } = turn.repository
    turn.repository.reader.forget()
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
        this.#failed.add(fileId, unread.get(file) ?? 'the vault has not returned its bytes')
    }
    return { steps, losses }
  }
}

/** A store that deletes nothing, or has no room for a merged pack, may still take files. */
function unlessKept(error: unknown): void {
  const codes = ['PERMISSION_DENIED', 'FAILED_PRECONDITION', 'RESOURCE_EXHAUSTED']
  if (!codes.includes(toDpsError(error).code)) throw error
}

/** A step shows that the store is back, and the task may go on for hours. Only a refused object tells for itself. */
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

/** The contents whose time has come, sorted as they were packed. A file with segments follows them. */
async function dueContents(
  turn: VaultTurn,
  failed: UndoneContents,
): Promise<ScratchTable<SizedContent>> {
  const { member, repository, vault, options } = turn
  const view = await turn.view()
  const isLost = await lostTest(member, view)
  const due = repository.index.scratch.table<SizedContent>()
  for await (const { contents, afterMs } of waitingGroups(view, vault, options)) {
    const unused = () => contents({ fromMs: 1, untilMs: confirmedNow(member.clock) - afterMs + 1 })
    await date(member, unused(), options)
    for await (const { fileId, content } of unused()) {
      if (isLost(fileId)) failed.add(fileId, 'no member has it')
      else {
        const place = `${Number(content.extent === undefined)}${await placeOfFile(turn, fileId)}`
        await due.push({ fileId, sizeBytes: localBytesOf(view, fileId) }, place)
      }
    }
  }
  return due
}

async function* stepsOf(all: AsyncIterable<SizedContent>): AsyncGenerator<CoolingStep> {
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
