/** Carries out the steps of a recovery, each through the mechanism that has always done that job. */
import { DpsError, delay } from '../../base/index.js'
import type { RecoveryFacts, RecoveryStep, Sources } from '../../recovery/index.js'
import type { CommandContext } from '../api/context.js'
import { EXIT_PARTIAL } from '../output/errors.js'
import { count, humanBytes, shown } from '../output/format.js'
import { type RecoveryNode, sourcesMessage, vaultOptions } from './recovery-node.js'
import { restoreFromDisks } from './restore-disks.js'
import { countsText } from './wording.js'

export interface StepInput {
  context: CommandContext
  node: RecoveryNode
  facts: RecoveryFacts
  sources: Sources
  /** True if the vault stays read-only after a rebuild. */
  isRehearsal?: boolean | undefined
}

const FAILURES_SHOWN = 20
const LEADER_MS = 30_000
const POLL_MS = 250

/** Runs a step, prints what it has done, and returns its exit code. */
export async function runStep(step: RecoveryStep, input: StepInput): Promise<number> {
  const { context, node, facts, sources } = input
  const done = (text: string) => {
    if (context.json) context.value({ event: 'done', step: step.type })
    else context.line(shown(text))
    return 0
  }
  if (step.type === 'restore-from-disks') {
    await restoreFromDisks(context, node, facts, step)
    if (facts.own?.isEmpty !== false && facts.failure === undefined)
      context.note("this machine's synced folders and pins were not restored; add them again")
    return done(`restored the drive and its settings from ${count(step.folders.length, 'disk')}`)
  }
  const client = await node.client()
  const { cluster, recovery } = client
  switch (step.type) {
    case 'attach-disks':
      for (const path of step.folders)
        await node.waitFor(`the disk ${path} to rejoin`, client.disks.addDisk({ path }, node.call))
      return done(`took back ${step.folders.join(' and ')}`)
    case 'take-over':
      await node.waitFor('the takeover', cluster.recover({ force: true }, node.call))
      return done('the drive continues on this machine')
    case 'rejoin':
      await node.waitFor('the other machines', cluster.rejoin({}, node.call))
      return done('rejoined the drive')
    case 'rebuild-from-vault': {
      const { words, choice } = sources.vault!
      const request = { options: vaultOptions(sources.vault!), words, ...choice }
      const { rebuildFromVault } = await import('../vault/restore.js')
      return await rebuildFromVault(context, request, {
        asksForTakeover: input.isRehearsal === true,
      })
    }
    case 'take-over-vault': {
      const request = { name: facts.own!.readOnlyVault!, words: sources.vault!.words }
      await node.waitFor('the vault', client.vaults.takeOverVault(request, node.call))
      return done(`backups to the vault ${request.name} have resumed`)
    }
    case 'mark-restored':
      await node.waitFor('the drive to accept a change', cluster.markRestored({}, node.call))
      return done('marked the drive as restored: clients that have newer files will merge them')
    case 'discard': {
      const outcomes = recovery.importNewer({ discard: true }, { signal: context.signal })
      const [failure] = (await followCopies(input, 'discarding', outcomes, () => {})).values()
      if (failure !== undefined)
        throw new DpsError('UNAVAILABLE', `a disk could not discard its files: ${failure}`)
      return done('discarded the newer files')
    }
    case 'restore-files':
      return await restoreFiles(step.locations, input)
    case 'import':
      return await importFiles(step.locations, input)
  }
}

/** Returns the request that names some of the sources. */
function requestFor(locations: readonly string[], { folders, vault }: Sources) {
  const isChosen = (location: string) => locations.includes(location)
  const chosen = {
    folders: folders.filter(isChosen),
    vault: vault && isChosen(vault.address.location) ? vault : undefined,
  }
  return { sources: sourcesMessage(chosen) }
}

/**
 * Shows the progress of a step that handles many files, and calls `onCopied` for each one.
 *
 * @returns the reason for each path that could not be copied
 */
async function followCopies<T extends { path: string; sizeBytes: number; failure: string }>(
  { context, node, sources }: StepInput,
  label: string,
  files: AsyncIterable<T>,
  onCopied: (file: T) => void,
): Promise<Map<string, string>> {
  const failures = new Map<string, string>()
  let doneBytes = 0
  const follow = async () => {
    for await (const file of files) {
      if (file.path === '') {
        doneBytes += file.sizeBytes
        context.progress.update(doneBytes, 0)
      } else if (file.failure !== '') failures.set(file.path, file.failure)
      else {
        failures.delete(file.path)
        onCopied(file)
      }
    }
  }
  context.progress.start(label)
  const what = () => `the node, which is ${label} files (${humanBytes(doneBytes)} so far)`
  const following = node.withVaultNotices(sources, follow())
  await (context.progress.enabled ? following : node.waitFor(what, following))
  return failures
}

function printFailures(
  context: CommandContext,
  failures: ReadonlyMap<string, string>,
  { event, verb }: { event: string; verb: string },
): void {
  for (const [path, reason] of [...failures].slice(0, context.json ? undefined : FAILURES_SHOWN)) {
    if (context.json) context.value({ event, path, reason })
    else context.noteAsIs(`warning: could not ${verb} ${path}: ${reason}`)
  }
}

async function restoreFiles(locations: string[], input: StepInput): Promise<number> {
  const { context, node, sources } = input
  const { recovery } = await node.client()
  const files = recovery.restoreFiles(requestFor(locations, sources), { signal: context.signal })
  const restored = { count: 0, pastCount: 0 }
  const failures = await followCopies(input, 'restoring', files, ({ isPast }) => {
    restored[isPast ? 'pastCount' : 'count']++
  })
  if (context.json)
    context.value({ event: 'restoredFiles', files: restored.count, pastFiles: restored.pastCount })
  else if (restored.count + restored.pastCount > 0) context.line(`restored ${countsText(restored)}`)
  printFailures(context, failures, { event: 'notRestored', verb: 'restore' })
  return failures.size > 0 ? EXIT_PARTIAL : 0
}

async function importFiles(locations: string[], input: StepInput): Promise<number> {
  const { context, node, sources, facts } = input
  const { recovery } = await node.client()
  const newer = recovery.importNewer(requestFor(locations, sources), { signal: context.signal })
  const imported = new Map<string, { files: number; sizeBytes: number }>()
  const failures = await followCopies(input, 'importing', newer, ({ into, sizeBytes }) => {
    const total = imported.get(into) ?? { files: 0, sizeBytes: 0 }
    imported.set(into, { files: total.files + 1, sizeBytes: total.sizeBytes + sizeBytes })
  })
  for (const [into, { files, sizeBytes }] of imported) {
    if (context.json) context.value({ event: 'imported', into, files, sizeBytes })
    else
      context.line(
        `imported ${count(files, 'file')} (${humanBytes(sizeBytes)}) into ${shown(into)}`,
      )
  }
  printFailures(context, failures, { event: 'notImported', verb: 'import' })
  if (failures.size === 0) {
    if (imported.size > 0 && facts.kept.length > 0)
      context.note(
        'when you have checked them, free the space of their old copies: dps-node gc --former',
      )
    return 0
  }
  context.note(
    `warning: ${count(failures.size, 'file')} could not be imported, and nothing was deleted. Connect the other disks and machines, and run the command again. To give up the files that this machine has kept: dps-node recover --discard`,
  )
  return EXIT_PARTIAL
}

/** Gives the members of a node that has just started, or taken back a disk, time for an election. */
export async function awaitLeader(node: RecoveryNode): Promise<void> {
  const { cluster } = await node.client()
  const poll = async () => {
    for (const untilMs = performance.now() + LEADER_MS; performance.now() < untilMs; ) {
      if ((await cluster.clusterStatus({}, node.call)).leader !== undefined) return
      await delay(POLL_MS, node.call)
    }
  }
  await node.waitFor('enough disks and machines to respond', poll())
}
