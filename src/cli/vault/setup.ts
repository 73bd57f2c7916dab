/** The `vault add`, `vault set`, `vault rm` and `vault take-over` commands. */
import { HOUR_MS } from '../../base/index.js'
import type { CliCommand, CommandContext, Options } from '../api/context.js'
import { clusterPath } from '../api/target.js'
import { usageError } from '../output/errors.js'
import { columns, shown } from '../output/format.js'
import { answerTo, isInteractive } from '../questions.js'
import { accessOf, givenAddress, readCredentials, readRecoveryWords } from './access.js'
import { chosenVaults } from './status.js'

/**
 * Timeout for vault setup calls. It is long because `vault take-over` reads the table of contents
 * of every pack.
 */
const SETUP_TIMEOUT_MS = 12 * HOUR_MS
const WORDS_PER_LINE = 4
const KEEP_THEM =
  "Without them, nobody can restore the files. Keep them on paper in another building, along with the vault's location and credentials."
/**
 * Escape sequences that enter and leave the terminal's alternate screen, whose text is not saved in
 * the scrollback.
 */
const SCREEN = { enter: '\x1b[?1049h\x1b[H', leave: '\x1b[2J\x1b[?1049l' }

function settingsOf(options: Options) {
  const { limit, lock } = options as { limit?: number; lock?: number }
  const included = foldersOf(options.path)
  return {
    paths: options.path === false ? ['/'] : (included?.paths ?? []),
    keepsPaths: included?.keepsOthers,
    excluded: foldersOf(options.except),
    limitBytesPerSecond: limit,
    lockMs: lock,
    isOverflow: options.overflow as boolean | undefined,
  }
}

/** The value of `--path` or `--except`. It keeps the earlier folders unless it follows `--no-…`. */
export interface FolderListChange {
  paths: string[]
  keepsOthers: boolean
}

/** Returns the change that such an option asks for, or undefined if it was not given. */
function foldersOf(option: unknown): FolderListChange | undefined {
  const given = option as FolderListChange | false | undefined
  if (given === false) return { paths: [], keepsOthers: false }
  return given && { ...given, paths: given.paths.map(clusterPath) }
}

/** Prints the vault's whole list of folders after `--path` or `--except` has changed it. */
async function noteFolders(context: CommandContext, name: string, flags: Options) {
  if (!flags.path && !flags.except) return
  const { paths, excludedPaths } = (await chosenVaults(context, name))[0]!
  if (!paths.includes('/'))
    context.noteAsIs(`new snapshots contain only ${shown(paths.join(', '))}`)
  if (flags.except) context.noteAsIs(`new snapshots exclude ${shown(excludedPaths.join(', '))}`)
}

function noteOverflow(context: CommandContext): void {
  context.note(
    'when the disks fill up, the least recently used files move to this vault. It then holds their only copy, so it is not a backup of them; to back them up, add a second vault',
  )
  context.note(
    'providers charge for downloads. Data that moves to the vault is downloaded once to verify it, and again whenever you read the file',
  )
}

/**
 * Implements `vault add`: generates the recovery words and creates the vault. On a terminal, it
 * first makes the user confirm that the words are written down.
 */
export const vaultAdd: CliCommand = async (context, [given, place], flags) => {
  context.requireOwnNode('vault add')
  const name = String(given)
  const { client } = await context.running()
  const options = { ...settingsOf(flags), ...(await accessOf(context, place, flags)) }
  const { newWords, recipientOf } = await import('../../vault/index.js')
  const words = newWords()
  const request = { name, options, recipient: await recipientOf(words) }
  const call = { signal: context.signal, timeoutMs: SETUP_TIMEOUT_MS }
  const isPerson = isInteractive(context) && context.err.isTTY
  const giveUp = (error: unknown) => {
    context.note('no vault was added; the next attempt will use different recovery words')
    throw error
  }
  if (isPerson) {
    // Do a dry run first, so that the user doesn't write down words for a store that then rejects
    // the vault.
    await client.vaults.addVault({ ...request, dryRun: true }, call)
    if (options.isOverflow) noteOverflow(context)
    await confirmWords(context, words.split(' ')).catch(giveUp)
  }
  const { isOnOwnDisk } = await client.vaults.addVault(request, call)
  if (context.json) context.value({ event: 'added', name, location: options.location, words })
  else if (isPerson) context.line(`added the vault ${name}`)
  else context.line(words)
  if (!isPerson)
    context.note(`write down these 24 recovery words; they will not be shown again. ${KEEP_THEM}`)
  if (options.isOverflow && !isPerson) noteOverflow(context)
  if (isOnOwnDisk)
    context.note(
      "warning: this folder is on one of the node's own disks; if that disk fails, you lose both the files and the backup",
    )
  if (options.login?.sessionToken)
    context.note(
      'warning: these credentials are temporary (AWS_SESSION_TOKEN); backups will stop when they expire',
    )
  await noteFolders(context, name, flags)
  context.note(`the first backup is starting now; to wait for it, run: dps-node vault run ${name}`)
}

/**
 * Shows the recovery words, hides them, and then asks the user to type some of them back. Repeats
 * until the user answers correctly.
 *
 * @throws CANCELLED if the user gives up
 */
async function confirmWords(context: CommandContext, words: readonly string[]): Promise<void> {
  const numbered = words.map((word, at) => `${String(at + 1).padStart(4)}. ${word}`)
  const rows = Array.from({ length: words.length / WORDS_PER_LINE }, () =>
    numbered.splice(0, WORDS_PER_LINE),
  )
  let lead = 'Write down these 24 recovery words. They will not be shown again.'
  for (
    let isRight = false;
    !isRight;
    lead = 'That word was incorrect. Check what you wrote down against this list.'
  ) {
    context.err.write(`${SCREEN.enter}${lead}\n${KEEP_THEM}\n\n${columns(rows).join('\n')}\n\n`)
    await answerTo(context, 'Press Enter when you have written them down. ').finally(() =>
      context.err.write(SCREEN.leave),
    )
    isRight = await knowsWords(context, words)
  }
}

async function knowsWords(context: CommandContext, words: readonly string[]): Promise<boolean> {
  const { askedPositions } = await import('../../vault/index.js')
  for (const at of askedPositions(words)) {
    const answer = await answerTo(context, `Word ${at + 1}: `)
    if (answer.toLowerCase() !== words[at]) return false
  }
  return true
}

/** Implements `vault set`: changes a vault's settings, location or credentials. */
export const vaultSet: CliCommand = async (context, [name], flags) => {
  context.requireOwnNode('vault set')
  const { client } = await context.running()
  const address = await givenAddress(context, flags.location, flags)
  const options = {
    ...settingsOf(flags),
    ...address,
    login: flags.login ? await readCredentials(context) : undefined,
  }
  if (
    Object.values(options)
      .flat()
      .every((value) => value === undefined)
  ) {
    throw usageError(
      'nothing to change',
      'for the available options, see: dps-node vault set --help',
    )
  }
  await client.vaults.setVault(
    { name: String(name), options },
    { signal: context.signal, timeoutMs: SETUP_TIMEOUT_MS },
  )
  await noteFolders(context, String(name), flags)
  if (context.json) context.value({ event: 'changed', name })
  else context.line(`changed the vault ${shown(String(name))}`)
  if (flags.location !== undefined) noteMove(context, String(name))
  if (options.isOverflow) noteOverflow(context)
  if (options.isOverflow === false)
    context.note(
      'files that were moved to the vault will be downloaded again, as far as free space allows; see: dps-node vault status',
    )
}

/** Implements `vault rm`: stops using a vault, without deleting the data in it. */
export const vaultRemove: CliCommand = async (context, [name]) => {
  const { client } = await context.running()
  await client.vaults.removeVault({ name: String(name) }, { signal: context.signal })
  if (context.json) context.value({ event: 'removed', name })
  else context.line(`removed the vault ${shown(String(name))}`)
  context.note('its snapshots were not deleted, and can still be restored with its recovery words')
}

/**
 * Implements `vault take-over`: makes this cluster continue backing up to an existing vault,
 * optionally at a new location.
 */
export const vaultTakeOver: CliCommand = async (context, [name, place], flags) => {
  context.requireOwnNode('vault take-over')
  const { client } = await context.running()
  const options = await (place === undefined ? givenAddress : accessOf)(context, place, flags)
  const request = {
    name: String(name),
    options: { ...options, excluded: foldersOf(flags.except) },
    force: flags.force === true,
    words: await readRecoveryWords(context),
  }
  await client.vaults.takeOverVault(request, {
    signal: context.signal,
    timeoutMs: SETUP_TIMEOUT_MS,
  })
  if (context.json) context.value({ event: 'takenOver', name })
  else context.line(`this cluster now backs up to the vault ${shown(String(name))}`)
  await noteFolders(context, String(name), flags)
  context.note('its settings were restored from a snapshot; check them with: dps-node vault status')
  if (place !== undefined) noteMove(context, String(name))
}

/**
 * Advises the user to check a relocated vault, because the node has only listed the new location
 * and has not verified its data.
 */
function noteMove(context: CommandContext, name: string): void {
  context.note(
    `if this is a copy, keep the original until this check passes: dps-node vault check ${name} --all`,
  )
}
