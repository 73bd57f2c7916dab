/**
 * The `recover` command. It gathers facts, prints the plan for them, and asks. It then takes one
 * step at a time, and plans again from fresh facts after each, so it can be interrupted and repeated.
 */
import { resolve } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { DpsError, shellWord } from '../../base/index.js'
import {
  type FileCounts,
  planRecovery,
  type RecoveryChoices,
  type RecoveryFacts,
  type RecoveryPlan,
  type RecoveryStep,
  type Sources,
} from '../../recovery/index.js'
import type { CliCommand, CommandContext, Options } from '../api/context.js'
import { EXIT_PARTIAL } from '../output/errors.js'
import { count, shown } from '../output/format.js'
import { answerTo, isConfirmed, isInteractive } from '../questions.js'
import { RecoveryNode } from './recovery-node.js'
import { findDisksOf, sourcesOf } from './sources.js'
import { awaitLeader, runStep } from './steps.js'
import { adviceText, stepText, type WordedPlan, wordPlan } from './wording.js'

interface Recovery {
  context: CommandContext
  node: RecoveryNode
  sources: Sources
  choices: RecoveryChoices
}

/** The steps that lose nothing, and are therefore taken even if only later facts call for them. */
const HARMLESS: RecoveryStep['type'][] = [
  'attach-disks',
  'restore-files',
  'import',
  'mark-restored',
]
const IMPORT_KEPT: RecoveryStep = { type: 'import', locations: [] }

/**
 * Runs `recover`. Exits with 3 if the drive still does not work afterwards, or if some files could
 * not be brought back.
 */
export const recover: CliCommand = async (context, [operands = []], options) => {
  context.requireOwnNode('recover')
  const node = new RecoveryNode(context)
  let sources = await sourcesOf(context, operands as string[], options)
  let facts = await node.inspect(sources)
  const found = await movedDisks(facts)
  if (found.length > 0) {
    sources = { ...sources, folders: [...sources.folders, ...found] }
    facts = await node.inspect(sources)
  }
  const asks = isInteractive(context) && !options.force && !options.dryRun
  const choices = choicesOf(context, options)
  if (asks && facts.own?.isEmpty === false && options.restored === undefined) {
    const question = 'Was this machine restored from a backup, a disk image or a snapshot?'
    choices.isRestored = await isConfirmed(context, question)
  }
  let plan = planRecovery(facts, choices)
  printPlan(context, wordPlan(plan, facts))
  if (asks && plan.options.length > 0) {
    const answer = await answerTo(context, `Continue from which one? [1-${plan.options.length}] `)
    choices.continueFrom = plan.options[Number(answer) - 1]?.value
    plan = planRecovery(facts, choices)
    if (plan.options.length === 0) printPlan(context, wordPlan(plan, facts))
  }
  if (options.dryRun) return 0
  if (plan.options.length > 0) {
    throw new DpsError(
      'FAILED_PRECONDITION',
      'the histories have diverged, and nothing was changed',
      {
        hint: `choose one by adding: --continue-from ${shellWord(plan.options[0]!.value)}`,
      },
    )
  }
  if (plan.steps.length === 0)
    return plan.isBlocked || facts.unreadable?.all.count ? EXIT_PARTIAL : 0
  if (!options.force && !(await isConfirmed(context, 'Go ahead?'))) {
    throw new DpsError('FAILED_PRECONDITION', 'nothing was changed', {
      ...(!isInteractive(context) && { hint: 'to carry out this plan, add: --force' }),
    })
  }
  const recovery = { context, node, sources, choices }
  // A person may have taken minutes to answer.
  return await execute(recovery, plan, asks ? await node.inspect(sources) : facts)
}

function choicesOf({ io }: CommandContext, options: Options): RecoveryChoices {
  const from = options.continueFrom as string | undefined
  const isFolder = from !== undefined && !/^(here|elsewhere|s3:\/\/.*)$/.test(from)
  return {
    isRestored: options.restored === true,
    continueFrom: isFolder ? resolve(io.cwd, from) : from,
    discards: options.discard === true,
    isRehearsal: options.rehearse === true,
    allowsPartial: options.allowPartial === true,
  }
}

/** Finds this machine's disks, and copies of them, at other mount points if anything is wrong. */
async function movedDisks({ own, disks, sources, problems }: RecoveryFacts): Promise<string[]> {
  const isWrong = problems.length > 0 || disks.some(({ failure }) => failure !== undefined)
  if (own === undefined || disks.length === 0 || !isWrong) return []
  const known = [
    ...disks.flatMap(({ path, failure }) => (failure === undefined ? path : [])),
    ...sources.map(({ location }) => location),
  ]
  return (await findDisksOf(own.peerId)).filter((folder) => !known.includes(folder))
}

async function execute(recovery: Recovery, approved: RecoveryPlan, known: RecoveryFacts) {
  const { context, node } = recovery
  let { sources, choices } = recovery
  let facts = known
  let exitCode = 0
  let unreadable: FileCounts | undefined
  const done = new Set<RecoveryStep['type']>()
  const isApproved = (step: RecoveryStep) =>
    HARMLESS.includes(step.type) || approved.steps.some((each) => isDeepStrictEqual(each, step))
  for (;;) {
    const plan = planRecovery(facts, choices)
    // A node that has just lost its leader can't tell whether it has kept newer files.
    const owesImport = !plan.isBlocked && approved.steps.some(({ type }) => type === 'import')
    const steps: RecoveryStep[] = owesImport ? [...plan.steps, IMPORT_KEPT] : plan.steps
    const step = steps.find(({ type }) => !done.has(type))
    // The import is the last step that needs the sources, and nothing is checked without them.
    if (!done.has('import')) unreadable = facts.unreadable?.all
    if (plan.options.length > 0 || (step !== undefined && !isApproved(step))) {
      throw new DpsError('ABORTED', 'the situation has changed since the plan was made', {
        hint: `${node.isTemporary ? 'start the node, and ' : ''}see the new plan: dps-node recover`,
      })
    }
    if (step === undefined) {
      if (unreadable?.count) {
        const what = `${count(unreadable.count, 'file')} still can't be read`
        context.note(`warning: ${what}; see: dps-node repair ls`)
      }
      finish(recovery, plan, approved)
      return plan.isBlocked || unreadable?.count ? EXIT_PARTIAL : exitCode
    }
    if (facts.isRunning || step.type === 'restore-from-disks') {
      exitCode = Math.max(exitCode, await runStep(step, { context, node, facts, sources }))
      done.add(step.type)
      if (step.type === 'import') sources = { folders: [] }
      if (step.type === 'take-over') choices = { ...choices, isRestored: false }
      await awaitLeader(node)
    } else if (
      plan.steps.some(({ type }) => ['take-over', 'rejoin', 'attach-disks'].includes(type))
    )
      await node.client()
    else await awaitLeader(node)
    facts = await node.inspect(sources)
  }
}

function finish({ context, node }: Recovery, last: RecoveryPlan, approved: RecoveryPlan): void {
  // A temporary node has problems that the real one will not have.
  const current = node.isTemporary && !last.isBlocked ? [] : last.advice
  // The steps may have made space, and the list of problems lags behind them.
  const lasting = approved.advice.filter(({ type }) => type !== 'add-space')
  const advice = new Set(
    [...lasting, ...current].filter(({ type }) => type !== 'problem').flatMap(adviceText),
  )
  if (context.json) {
    context.value({ event: 'finished', advice: [...advice] })
    return
  }
  for (const each of advice) context.note(each)
  context.note(
    node.isTemporary
      ? 'start the node with: dps-node start'
      : 'check the result with: dps-node status',
  )
}

function printPlan(context: CommandContext, plan: WordedPlan): void {
  const { options, steps } = plan
  if (context.json) {
    context.value({ event: 'plan', ...plan, needsChoice: options.length > 0 })
    return
  }
  const section = (title: string, lines: readonly string[], { isNumbered = false } = {}) => {
    if (lines.length === 0) return
    context.line(context.bold(title))
    for (const [at, line] of lines.entries())
      context.line(`  ${isNumbered ? `${at + 1}.` : '-'} ${line}`)
  }
  const hints = (lines: readonly string[]) => lines.map((line) => context.hint(line))
  section('Try this first', hints(plan.first))
  section('Found', plan.found.map(shown))
  section("Couldn't see", plan.unseen.map(shown))
  section('Continues from', plan.continuesFrom === '' ? [] : [shown(plan.continuesFrom)])
  section('What may be lost', plan.losses.map(shown))
  section('Plan', steps.map(stepText).map(shown), { isNumbered: true })
  const choices = options.map(({ value, description }) =>
    shown(`${description} (--continue-from ${value})`),
  )
  section('The histories have diverged. The drive can continue from', choices, { isNumbered: true })
  if (options.length > 0 || (steps.length > 0 && !plan.isBlocked)) return
  section('What to do', hints(plan.advice))
  if (steps.length > 0 || plan.isBlocked) return
  context.line(shown(`There is nothing to recover from ${plan.inspected.join(', ')}.`))
  context.line(
    context.hint('To check an old disk, data directory or vault too, run: dps-node recover FOLDER'),
  )
}
