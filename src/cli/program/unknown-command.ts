/** Suggests the commands that the user may have meant when they type an unknown one. */
import type { Command } from 'commander'
import { type DpsError, shellWord } from '../../base/index.js'
import { closestMatch } from '../../config/index.js'
import { usageError } from '../output/errors.js'

/** A hint with more loosely related commands than this points to the help instead. */
const SUGGESTIONS_MAX = 3

/**
 * Maps each of our commands to the names that other programs use for it. Within a group, a one-word
 * command refers to that group's subcommand, so `user create` suggests `user add`.
 */
export const OTHER_NAMES: Readonly<Record<string, string>> = {
  put: 'add upload push store',
  get: 'download fetch pull',
  ls: 'list dir tree',
  cp: 'copy',
  mv: 'move rename',
  rm: 'delete remove del revoke',
  remove: 'rm delete uninstall',
  add: 'create new',
  create: 'add new',
  find: 'search',
  undo: 'revert rollback',
  restore: 'undelete recover',
  'vault restore': 'recover',
  vault: 'backup backups offsite',
  'vault snapshots': 'snapshot',
  'history seal': 'snapshot',
  start: 'daemon serve server restart',
  stop: 'quit exit shutdown restart',
  status: 'info health doctor',
  web: 'login open ui gui dashboard',
  'device join': 'login',
  'device invite': 'pair',
  'device leave': 'logout unpair',
  'service remove': 'uninstall',
  'user set': 'passwd password',
  'node ls': 'df members',
  config: 'settings configure',
  init: 'setup',
  share: 'link',
  // These words are spelled similarly to commands that do the opposite, so fuzzy matching would
  // suggest the wrong one.
  'share rm': 'unshare',
  'pin rm': 'unpin unpublish',
  'sync rm': 'unsync',
  verify: 'fsck',
  audit: 'logs',
  'sync log': 'logs',
  id: 'whoami',
  umount: 'unmount',
}

/**
 * Returns the usage error for an unknown command, with a hint that suggests the commands the user
 * may have meant.
 *
 * @param program the program, built with all of its commands
 * @param known the words before the unknown one, for example `['cluster']`
 * @param rest the unknown word and the words after it
 */
export function unknownCommand(
  program: Command,
  known: readonly string[],
  [word = '', ...rest]: readonly string[],
  { isHelp = false } = {},
): DpsError {
  const message = `unknown command '${[...known, word].join(' ')}'`
  if (known.length === 0 && /^(self-?)?up(date|grade)$/i.test(word)) {
    return usageError(message, 'dps-node does not update itself; see docs/how-to/update.md')
  }
  const all = meantBy(program, known, word)
  const flags = rest.filter((each) => each.startsWith('--')).map((flag) => flag.split('=')[0])
  // If the given options belong to some of the candidates, discard the other candidates.
  const fitting = all.filter(({ options }) => options.some(({ long }) => flags.includes(long)))
  const lines = (fitting.length > 0 ? fitting : all).map((command) => {
    const path = pathOf(command)
    const names = command.commands.map((child) => child.name())
    const isGroup = names.length > 0 && command.registeredArguments.length === 0
    // A group can't be run without a subcommand, so suggest its help instead.
    if (isHelp || (isGroup && !names.includes(rest[0] ?? ''))) return ['help', ...path]
    return [...path, ...rest.map(shellWord), ...(rest.length === 0 ? placeholders(command) : [])]
  })
  const meant = lines.map((words) => ['dps-node', ...words].join(' ')).join(' or ')
  return usageError(
    message,
    meant === '' ? otherHint(program, known, word) : `did you mean: ${meant}`,
  )
}

/**
 * Returns the hint for an unknown command that resembles no known one. If at most three commands
 * mention the word in their descriptions, the hint points to them. Otherwise it points to the
 * general help.
 */
function otherHint(program: Command, known: readonly string[], given: string): string {
  if (known.length > 0) return `see: dps-node ${known.join(' ')} --help`
  const word = given.toLowerCase()
  const about = commandsBelow(program)
    .filter((command) => command.description().toLowerCase().split(/\W+/).includes(word))
    .map((command) => `dps-node help ${pathOf(command).join(' ')}`)
  if (about.length > 0 && about.length <= SUGGESTIONS_MAX) return `see: ${about.join(' or ')}`
  return 'list all commands with: dps-node help all'
}

/** Returns the path of a command, for example `['trash', 'ls']`. */
export function pathOf(command: Command): string[] {
  return command.parent === null ? [] : [...pathOf(command.parent), command.name()]
}

/**
 * Returns the commands that an unknown word most likely refers to. Exact names and aliases rank
 * above fuzzy matches, and commands in the given group rank above all others.
 */
function meantBy(program: Command, known: readonly string[], given: string): Command[] {
  const word = given.toLowerCase()
  const all = commandsBelow(program)
  const here = all.filter((command) => pathOf(command.parent!).join(' ') === known.join(' '))
  const named = (commands: Command[], name: string | undefined) =>
    commands.filter((command) => command.name() === name)
  const near = (commands: Command[]) => {
    const names = commands.map((command) => command.name())
    return named(commands, closestMatch(word, names))
  }
  const paths = Object.entries(OTHER_NAMES)
    .filter(([, words]) => words.split(' ').includes(word))
    .map(([name]) => [...known, name].join(' '))
  const renamed = all.filter((command) => paths.includes(pathOf(command).join(' ')))
  const anywhere = named(all, word)
  const choices =
    known.length === 0
      ? [[...renamed, ...anywhere], near(here), near(all)]
      : [renamed, near(here), anywhere.length <= SUGGESTIONS_MAX ? anywhere : []]
  return choices.find((commands) => commands.length > 0) ?? []
}

/** Returns all subcommands of a command, recursively, in depth-first order. */
export function commandsBelow(parent: Command): Command[] {
  return parent.commands.flatMap((command) => [command, ...commandsBelow(command)])
}

/** Returns upper-case placeholders for a command's required arguments, for example `TOKEN`. */
function placeholders({ registeredArguments }: Command): string[] {
  const required = registeredArguments.filter((argument) => argument.required)
  return required.map((argument) => argument.name().split('|').at(-1)!.toUpperCase())
}
