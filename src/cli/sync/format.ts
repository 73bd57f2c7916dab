/** Formats sync pairs and their status for output. */
import { join } from 'node:path'
import type { Halt, PlannedStep, SyncPair, SyncStatus } from '../../sync/index.js'
import type { CommandContext } from '../api/context.js'
import { pathWord, tilde } from '../output/errors.js'
import { count, grouped, humanBytes, shown } from '../output/format.js'

const ARROWS = { 'two-way': '<->', 'upload-only': '->', 'download-only': '<-' }

/**
 * Returns the title of a pair, with an arrow for its direction, for example
 * `~/Documents <-> /documents`.
 */
export function pairTitle({ local, remote, direction }: SyncPair): string {
  return shown(`${tilde(local)} ${ARROWS[direction]} ${remote}`)
}

/** Returns a pair's local folder, quoted for use as an argument in a shell command. */
export function pairWord({ local }: SyncPair): string {
  return pathWord(local)
}

/** Returns the local path of a file in a pair, formatted for display. */
export function localPathOf({ local }: SyncPair, path: string): string {
  return shown(tilde(join(local, path)))
}

const VERBS: Record<PlannedStep['action'], [local: string, remote: string]> = {
  create: ['download', 'upload'],
  update: ['replace locally', 'replace in the drive'],
  repair: ['repair locally', 'repair in the drive'],
  attributes: ['set time or mode locally', 'set time or mode in the drive'],
  move: ['move locally', 'move in the drive'],
  conflict: ['keep both', 'keep both'],
  remove: ['remove locally', 'remove in the drive'],
  evict: ['unselect', 'unselect'],
}

/** Returns a short description of a sync step, such as `upload` or `remove locally`. */
export function stepVerb({ action, side }: PlannedStep): string {
  return VERBS[action][side === 'local' ? 0 : 1]
}

/** Converts a pair's settings to their `--json` form. */
export function settingsJson(pair: SyncPair) {
  const { local, remote, direction, keepsRemoved, only, except, ignore = [], asks, isPaused } = pair
  const limitBytesPerSecond = pair.limitBytesPerSecond || null
  return {
    local,
    remote,
    direction,
    keepsRemoved,
    only,
    except,
    ignore,
    limitBytesPerSecond,
    asks,
    paused: isPaused,
  }
}

/** Describes the settings of a pair that differ from the defaults, separated by semicolons. */
export function settingsText({
  only,
  except,
  ignore = [],
  keepsRemoved,
  limitBytesPerSecond,
  asks,
}: SyncPair): string {
  const parts = [
    only.length > 0 && `only ${only.join(', ')}`,
    except.length > 0 && `except ${except.join(', ')}`,
    ignore.length > 0 && `ignores ${ignore.join(', ')}`,
    keepsRemoved && 'keeps removed files',
    limitBytesPerSecond > 0 && `at most ${humanBytes(limitBytesPerSecond)}/s`,
    !asks && "doesn't ask about mass changes or restores",
  ]
  return shown(parts.filter(Boolean).join('; '))
}

/**
 * Summarises a pair's status, for example `1,204 files, 2 conflict copies`. While a pass is
 * running, it describes the progress instead.
 */
export function countsText({
  files,
  pending,
  progress,
  problemCount,
  conflictCount,
}: SyncStatus): string {
  if (progress) {
    const { doneItems, totalItems, doneBytes, totalBytes } = progress
    if (totalItems === 0 && totalBytes === 0) return 'scanning for changes'
    if (totalItems === 0) return `comparing ${humanBytes(doneBytes)} of ${humanBytes(totalBytes)}`
    const bytes = totalBytes > 0 ? `, ${humanBytes(doneBytes)} of ${humanBytes(totalBytes)}` : ''
    return `${grouped(doneItems)} of ${count(totalItems, 'change')}${bytes}`
  }
  const parts = [
    count(files, 'file'),
    pending > 0 && `${grouped(pending)} pending`,
    problemCount > 0 && count(problemCount, 'problem'),
    conflictCount > 0 && count(conflictCount, 'conflict copy', 'conflict copies'),
  ]
  return parts.filter(Boolean).join(', ')
}

/**
 * Returns the lines that explain the user's options when a pair has halted, one option per line.
 */
export function choicesOf(context: CommandContext, pair: SyncPair, halt: Halt): string[] {
  const word = pairWord(pair)
  const merge = `to keep the files from both sides and delete nothing, run: dps-node sync resume ${word} --merge`
  const choices = {
    'marker-missing': [
      'if the folder is on an external disk, plug it in; sync will then resume automatically',
      `if you moved the folder within the same disk, run: dps-node sync set ${word} --local FOLDER`,
      merge,
    ],
    'folder-missing': [
      `if the folder was moved, run: dps-node sync set ${word} --remote FOLDER`,
      merge,
    ],
    'other-cluster': [
      ...(context.isDevice
        ? []
        : ['if this computer was a device, join again with: dps-node device join CODE']),
      merge,
    ],
    'set-back': [merge],
    'long-away': [merge],
    restored: [
      merge,
      `to sync the folder as it is, even if that removes or replaces newer files, run: dps-node sync resume ${word} --apply`,
    ],
    unignored: [
      `to keep ignoring these files on this computer, run: dps-node sync resume ${word} --merge`,
      `to upload them, run: dps-node sync resume ${word} --apply`,
    ],
    'mass-change': [
      `to remove or replace these files, run: dps-node sync resume ${word} --apply`,
      merge,
    ],
  }[halt.cause].map((choice) => context.hint(choice))
  if (halt.cause === 'unignored') {
    const found = [
      `for example: ${halt.examples.join(', ')}`,
      `previously ignored by: ${halt.patterns.join(', ')}`,
    ]
    return [...found.map((line) => shown(line)), ...choices]
  }
  if (halt.cause !== 'mass-change') return choices
  const where =
    halt.side === 'local'
      ? `the earlier versions are in ${localPathOf(pair, '.dps-sync/trash')}`
      : context.hint('the drive keeps the earlier versions; see: dps-node trash ls --all')
  const earlier = `${count(halt.synced, 'other removal or edit', 'other removals or edits')} already synced in the last ten minutes and won't be undone by --merge; ${where}`
  const ransomware =
    halt.side === 'local'
      ? 'if this is ransomware, stop it on the other computer first; --merge then keeps your files as conflict copies'
      : 'if this is ransomware, stop it and delete the local files that it overwrote; otherwise --merge will upload them as conflict copies'
  const remount = 'if a disk was disconnected, mount it again; sync will then resume automatically'
  const examples = `for example: ${shown(halt.examples.join(', '))}`
  return [
    examples,
    ...(halt.hasDiskChanged ? [remount] : []),
    ...(halt.encrypted > 0 ? [ransomware] : []),
    ...choices,
    ...(halt.synced > 0 ? [earlier] : []),
  ]
}
