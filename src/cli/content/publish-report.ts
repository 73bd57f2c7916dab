/**
 * Prints each published entry, followed by one summary that covers all API calls made by the
 * command.
 */

import { posix } from 'node:path'
import type { Added, Copy, Excluded, NameStatus, PublishEvent } from '../../api-protocol/index.js'
import { relayIn } from '../../parsing/index.js'
import type { CommandContext } from '../api/context.js'
import type { TicketPeer } from '../api/ticket.js'
import { incompleteStreamError } from '../api/unfinished.js'
import { EXIT_PARTIAL } from '../output/errors.js'
import { count, entries, grouped, localMinute, shown, transferred } from '../output/format.js'
import { guessableNote } from './pin-wording.js'

/** Codes of the notices that don't affect the exit code. */
const HARMLESS = ['SKIPPED', 'KEPT']
/** Codes with which a peer refuses a copy. Its message is quoted, because it calls itself "this node". */
const REFUSALS = [
  'PERMISSION_DENIED',
  'RESOURCE_EXHAUSTED',
  'FAILED_PRECONDITION',
  'ALREADY_EXISTS',
]
const CHOOSE_HINT = [
  'note: copies are offered only to peers that you have chosen, and too few of them are connected',
  'hint: to choose a peer, add --friend PEER_ID. To choose it for every publication, run this and restart the node: dps-node config set exchange.friends PEER_ID',
]
/** Maximum number of excluded entries that the text output lists. */
const EXCLUDED_SHOWN_MAX = 10

export const WEB_HINT = 'to let a phone download it with its browser alone, add --web'

/** A folder that has each published root as an entry, so that one ticket covers them all. */
export interface RootBundle {
  name: string
  /** The entries, in the order of the roots. */
  entries: Pick<Added, 'name' | 'cid' | 'kind' | 'sizeBytes'>[]
}

export interface PublishReportInit {
  /** What to print: a full line per entry, only the CIDs, or only the CID of the last root. */
  style: 'full' | 'cids' | 'root'
  /** The value of `--name`, which a root may be reported under. */
  name: string | undefined
  /** The verb used in the summary line. */
  verb: 'published' | 'hashed'
}

/**
 * Prints the events of one or more publish calls, and accumulates their totals for the summary and
 * exit code.
 */
export class PublishReport {
  added = 0
  /** The name that has moved to the last root, if there is one. */
  named: NameStatus | undefined
  /** The top-level files and folders that were published, excluding the folders' contents. */
  readonly roots: Pick<Added, 'cid' | 'name' | 'kind' | 'sizeBytes'>[] = []
  readonly #context: CommandContext
  readonly #init: PublishReportInit
  readonly #startedAtMs = performance.now()
  #sum = { root: '', files: 0, sizeBytes: 0, newBytes: 0, failed: 0, announced: true }
  #copies: Pick<Copy, 'peerId' | 'where' | 'error' | 'code' | 'witness'>[] = []
  readonly #excluded: Excluded = { ignored: 0, hidden: 0, paths: [] }
  /** The holders of each root, by CID. */
  readonly #holders = new Map<string, TicketPeer[]>()
  #copiesWanted = 0
  #copiesMissing = 0
  #summarisedRoots = 0
  #summaries = 0
  #partly = false

  constructor(context: CommandContext, init: PublishReportInit) {
    this.#context = context
    this.#init = init
  }

  /** Processes the events of one call. Rejects if the stream ends without a summary. */
  async follow(events: AsyncIterable<PublishEvent>): Promise<void> {
    const before = this.#summaries
    for await (const event of events) this.process(event)
    if (this.#summaries === before) throw incompleteStreamError()
  }

  /** Whether the output is the full text, as opposed to JSON or only CIDs. */
  get isForPeople(): boolean {
    return this.#init.style === 'full' && !this.#context.json
  }

  /** Checks whether this many paths get one ticket. Scripts get one for each path. */
  bundles(paths: number): boolean {
    return paths > 1 && this.isForPeople
  }

  /** Returns a folder of all roots so far. Equal names are numbered. */
  bundle(name: string | undefined): RootBundle {
    const taken = new Set<string>()
    const entries = this.roots.map((root) => {
      const { name: stem, ext } = posix.parse(root.name.replaceAll('/', '_') || 'stdin')
      let name = stem + ext
      for (let n = 2; taken.has(name.toLowerCase()); n++) name = `${stem} (${n})${ext}`
      taken.add(name.toLowerCase())
      return { ...root, name }
    })
    return { name: name ?? `${entries[0]!.name} and ${entries.length - 1} more`, entries }
  }

  /**
   * Prints a ticket for each published root. With `-q` or `-Q`, stdout is reserved for CIDs.
   *
   * @param options.name overrides the file or folder name stored in each ticket
   * @param options.isBundled whether the last root is the {@link bundle}, which alone gets a ticket
   * @param options.isNeeded whether to print the tickets to stderr in quiet mode instead of omitting
   *   them
   */
  async printTickets(
    publisher: TicketPeer,
    options: { name: string | undefined; isBundled: boolean; isNeeded?: boolean },
  ): Promise<void> {
    const { name, isBundled, isNeeded } = options
    const context = this.#context
    const isQuiet = this.#init.style !== 'full' && !context.json
    if (isQuiet && !isNeeded) return
    const { formatTicket } = await import('../api/ticket-codec.js')
    for (const root of isBundled ? this.roots.slice(-1) : this.roots) {
      const label = this.named && { label: this.named.label }
      const named = { cid: root.cid, name: name ?? root.name, ...label }
      const ticket = formatTicket({
        ...named,
        secret: this.named?.secret,
        publisher,
        holders: this.#holders.get(root.cid) ?? [],
      })
      if (context.json) context.value({ event: 'ticket', ...named, ticket })
      else if (isQuiet) context.noteAsIs(`ticket ${ticket}`)
      else if (!context.out.isTTY) context.line(`ticket ${ticket}`)
      else {
        const it = named.name === '' ? 'it' : shown(named.name)
        const what = label ? `the newest version of ${it}` : it
        const who = publisher.addrs.some(relayIn) ? 'Anyone' : 'Anyone on your network'
        context.line(`\n${who} can fetch ${what} with this ticket:\n`)
        // A local path to the program would be meaningless on another machine.
        const program = /[/\\]/.test(context.io.program) ? 'dps-node' : context.io.program
        context.line(`  ${context.bold(`${program} get ${ticket}`)}\n`)
      }
    }
  }

  /**
   * Prints the summary, and returns the exit code: 3 if any entry failed or too few copies were
   * made, otherwise 0.
   */
  finish(): number {
    const context = this.#context
    const { root, files, sizeBytes, newBytes, failed, announced } = this.#sum
    const copies = this.#copies
    if (context.json) {
      const replicas = this.#copiesWanted > 0 ? { copiesWanted: this.#copiesWanted, copies } : {}
      const totals = { files, sizeBytes, newBytes, failed, announced }
      const excluded = this.#excluded.paths.length > 0 ? { excluded: this.#excluded } : {}
      context.value({
        event: 'summary',
        root,
        ...totals,
        ...excluded,
        ...replicas,
        ...(this.named && { named: this.named }),
      })
    } else {
      if (this.#init.style === 'root' && root !== '') context.line(root)
      this.#printExcluded()
      this.#printName()
      this.#printCopies()
      const { style, verb } = this.#init
      const elapsedMs = performance.now() - this.#startedAtMs
      if (style === 'full')
        context.printSummary(`${verb} ${transferred({ ...this.#sum, elapsedMs })}`)
      if (failed > 0) context.note(`${entries(failed)} could not be ${verb}`)
    }
    return this.#partly || failed > 0 || this.#copiesMissing > 0 ? EXIT_PARTIAL : 0
  }

  #printName(): void {
    if (this.named === undefined || this.#init.style !== 'full') return
    const { label, version, isUnchanged, copies, endsAtMs } = this.named
    const terms = [
      isUnchanged
        ? `${label} is unchanged, at version ${version}`
        : `${label} is now at version ${version}`,
      ...(copies > 0 ? [`it wants ${count(copies, 'copy', 'copies')} on other peers`] : []),
      ...(endsAtMs > 0 ? [`it ends at ${localMinute(endsAtMs)}`] : []),
    ]
    this.#context.noteAsIs(terms.join('; '))
    if (this.named.isGuessable) this.#context.note(guessableNote(label))
  }

  #printExcluded(): void {
    const context = this.#context
    const { ignored, hidden, paths } = this.#excluded
    if (paths.length === 0) return
    const reasons = [
      ...(ignored > 0 ? [`${grouped(ignored)} listed in .dpsignore`] : []),
      ...(hidden > 0 ? [`${grouped(hidden)} hidden`] : []),
    ]
    context.note(`excluded ${entries(ignored + hidden)} (${reasons.join(', ')}):`)
    const listed = paths.slice(0, EXCLUDED_SHOWN_MAX)
    for (const path of listed) context.noteAsIs(`  ${shown(path)}`)
    const more = ignored + hidden - listed.length
    if (more > 0) context.note(`  and ${grouped(more)} more`)
    if (hidden > 0) context.note('hint: to publish hidden entries too, add --hidden')
  }

  #printCopies(): void {
    const context = this.#context
    for (const { peerId, where, error, code, witness } of this.#copies) {
      const place = where === '' ? peerId : `${peerId} (${where})`
      const why = REFUSALS.includes(code) ? `it responded "${error}"` : error
      const made = witness ? `${place} has a copy, according to ${witness}` : `copied to ${place}`
      context.noteAsIs(error === '' ? made : `no copy on ${place}: ${why}`)
    }
    if (this.#copies.some(({ code }) => code === 'PERMISSION_DENIED')) {
      context.note(
        'hint: a peer accepts copies only from the peer ids in its exchange.allow setting',
      )
    }
    if (this.#copiesMissing === 0) return
    const made = this.#copies.filter(({ error }) => error === '').length
    context.note(`only ${made} of ${count(made + this.#copiesMissing, 'copy', 'copies')} made`)
    // Every chosen peer that was asked is listed with its copy or its error.
    if (made === this.#copies.length) for (const line of CHOOSE_HINT) context.note(line)
    context.note('note: the node keeps trying, and its status reports the missing copies')
  }

  /**
   * Handles one publish event: updates the progress bar, prints entries and notices, or adds a
   * summary to the totals.
   */
  process({ event }: PublishEvent): void {
    const context = this.#context
    switch (event.case) {
      case 'progress': {
        const { doneBytes, totalBytes, files, unreadBytes } = event.value
        const extra = files > 1 ? count(files, 'file') : ''
        context.progress.update(doneBytes, totalBytes, extra, unreadBytes)
        break
      }
      case 'added':
        this.#printAdded([event.value])
        break
      case 'addedBatch':
        this.#printAdded(event.value.added)
        break
      case 'summary': {
        this.#summaries++
        this.named ??= event.value.named
        const { root, files, sizeBytes, newBytes, failed, announced, copies, copiesWanted } =
          event.value
        const sum = this.#sum
        this.#sum = {
          root,
          files: sum.files + files,
          sizeBytes: sum.sizeBytes + sizeBytes,
          newBytes: sum.newBytes + newBytes,
          failed: sum.failed + failed,
          announced: sum.announced && announced,
        }
        const { ignored = 0, hidden = 0, paths = [] } = event.value.excluded ?? {}
        this.#excluded.ignored += ignored
        this.#excluded.hidden += hidden
        this.#excluded.paths.push(...paths)
        for (const { cid } of event.value.holders) this.#holders.set(cid, [])
        for (const { cid, ...holder } of event.value.holders) this.#holders.get(cid)!.push(holder)
        const made = copies.filter(({ error }) => error === '').length
        // The copies are listed for all roots of the call, but wanted for each.
        const total = copiesWanted * Math.max(1, this.roots.length - this.#summarisedRoots)
        this.#summarisedRoots = this.roots.length
        this.#copiesMissing += Math.max(0, total - made)
        this.#copiesWanted = Math.max(this.#copiesWanted, copiesWanted)
        this.#copies.push(
          ...copies.map(({ peerId, where, error, code, witness }) => ({
            peerId,
            where,
            error,
            code,
            ...(witness && { witness }),
          })),
        )
        break
      }
      case 'notice': {
        const { code, message } = event.value
        context.noteAsIs(`note: ${message}`)
        if (!HARMLESS.includes(code)) this.#partly = true
        break
      }
    }
  }

  /** Prints a batch of added entries in a single write, and records the top-level ones as roots. */
  #printAdded(added: readonly Added[]): void {
    this.added += added.length
    for (const { cid, name, kind, sizeBytes } of added)
      if (!name.includes('/') || name === this.#init.name)
        this.roots.push({ cid, name, kind, sizeBytes })
    const context = this.#context
    if (context.json || this.#init.style !== 'root') {
      context.line(added.map((each) => this.#lineOf(each)).join('\n'))
    }
  }

  #lineOf({ cid, name, sizeBytes, chunks, newBytes, kind }: Added): string {
    if (this.#context.json) {
      return JSON.stringify({ event: 'added', cid, name, sizeBytes, chunks, newBytes, kind })
    }
    return this.#init.style === 'cids' ? cid : `added ${cid} ${shown(name === '' ? '-' : name)}`
  }
}
