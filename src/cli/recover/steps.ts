/** Carries out the steps of a recovery, each through the mechanism that has always done that job. */
import { DpsError, delay } from '../../base/index.js'
import type { RecoveryFacts, RecoveryStep, Sources } from '../../recovery/index.js'
import type { CommandContext } from '../api/context.js'
import { EXIT_PARTIAL } from '../output/errors.js'
import { count, humanBytes, shown } from '../output/format.js'
import { type RecoveryNode, sourcesMessage, vaultOptions } from './recovery-node.js'
import { restoreFromDisks } from './restore-disks.js'

export interface StepInput {
  context: CommandContext
  node: RecoveryNode
  facts: RecoveryFacts
  sources: Sources
}

const FAILURES_SHOWN = 20
const LEADER_MS = 30_000
const POLL_MS = 250

/** Says what a step will do. */
export function stepText(step: RecoveryStep): string {
  switch (step.type) {
    case 'attach-disks':
      return `take back ${step.folders.length === 1 ? 'the disk' : 'the disks'} at ${step.folders.join(' and ')}`
    case 'restore-from-disks':
      return `stop the node, and restore the drive and its settings from ${step.folders.join(' and ')}`
    case 'take-over':
      return 'continue on this machine, without the disks and machines that are missing'
    case 'rejoin':
      return 'rejoin the other machines'
    case 'rebuild-from-vault':
      return 'rebuild the drive from the vault, and download its files'
    case 'take-over-vault':
      return 'resume backups to the vault, after which the original drive can no longer write to it'
    case 'mark-restored':
      return 'mark the drive as restored, so that clients keep their newer files'
    case 'import':
      return 'import any files that the drive is missing into a new folder, /recovered-DATE'
    case 'discard':
      return 'discard the newer files that this machine has kept'
  }
}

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
  context.progress.waiting('recovering')
  switch (step.type) {
    case 'attach-disks':
      for (const path of step.folders) await client.disks.addDisk({ path }, node.call)
      return done(`took back ${step.folders.join(' and ')}`)
    case 'take-over':
      await cluster.recover({ force: true }, node.call)
      return done('the drive continues on this machine')
    case 'rejoin':
      await cluster.rejoin({}, node.call)
      return done('rejoined the drive')
    case 'rebuild-from-vault': {
      const request = { options: vaultOptions(sources.vault!), words: sources.vault!.words }
      const { rebuildFromVault } = await import('../vault/restore.js')
      return await rebuildFromVault(context, request, { asksForTakeover: false })
    }
    case 'take-over-vault': {
      const request = { name: facts.own!.readOnlyVault!, words: sources.vault!.words }
      await client.vaults.takeOverVault(request, node.call)
      return done(`backups to the vault ${request.name} have resumed`)
    }
    case 'mark-restored':
      await cluster.markRestored({}, node.call)
      return done('marked the drive as restored: clients that have newer files will merge them')
    case 'discard':
      for await (const { failure } of recovery.importNewer(
        { discard: true },
        { signal: context.signal },
      ))
        if (failure !== '')
          throw new DpsError('UNAVAILABLE', `a disk could not discard its files: ${failure}`)
      return done('discarded the newer files')
    case 'import':
      return await importFiles(step.locations, input)
  }
}

async function importFiles(locations: string[], { context, node, sources, facts }: StepInput) {
  const vault = locations.includes(sources.vault?.address.location ?? '')
    ? sources.vault
    : undefined
  const folders = sources.folders.filter((each) => locations.includes(each))
  const request = { sources: sourcesMessage({ folders, vault }) }
  const imported = new Map<string, { files: number; sizeBytes: number }>()
  const failures = new Map<string, string>()
  let doneBytes = 0
  const { recovery } = await node.client()
  context.progress.start('importing')
  for await (const file of recovery.importNewer(request, { signal: context.signal })) {
    const { path, into, failure, sizeBytes } = file
    if (path === '') {
      doneBytes += sizeBytes
      context.progress.update(doneBytes, 0)
      continue
    }
    if (failure !== '') {
      failures.set(path, failure)
      continue
    }
    failures.delete(path)
    const total = imported.get(into) ?? { files: 0, sizeBytes: 0 }
    imported.set(into, { files: total.files + 1, sizeBytes: total.sizeBytes + sizeBytes })
  }
  for (const [into, { files, sizeBytes }] of imported) {
    if (context.json) context.value({ event: 'imported', into, files, sizeBytes })
    else
      context.line(
        `imported ${count(files, 'file')} (${humanBytes(sizeBytes)}) into ${shown(into)}`,
      )
  }
  for (const [path, reason] of [...failures].slice(0, context.json ? undefined : FAILURES_SHOWN)) {
    if (context.json) context.value({ event: 'notImported', path, reason })
    else context.noteAsIs(`warning: could not import ${path}: ${reason}`)
  }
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
  for (const untilMs = performance.now() + LEADER_MS; performance.now() < untilMs; ) {
    if ((await cluster.clusterStatus({}, node.call)).leader !== undefined) return
    await delay(POLL_MS, node.call)
  }
}
