/** Finds the commands that a user may have meant by an unknown one. */
import type { Command } from 'commander'
import { type DpsError, shellWord } from '../../base/index.js'
import { nearestOf } from '../../config/index.js'
import { usageError } from '../output/errors.js'

/** Words that other programs use, and what our commands are called. */
const OTHER_NAMES = new Map([
  ['add', 'put'],
  ['copy', 'cp'],
  ['search', 'find'],
  ['upload', 'put'],
  ['download', 'get'],
  ['list', 'ls'],
  ['move', 'mv'],
  ['rename', 'mv'],
  ['delete', 'rm'],
  ['remove', 'rm'],
  ['rm', 'remove'],
  ['daemon', 'start'],
  ['unmount', 'umount'],
])

/**
 * @param program with all of its commands
 * @param known the words before the unknown one, for example `['cluster']`
 * @param rest the unknown word and those after it
 */
export function unknownCommand(
  program: Command,
  known: readonly string[],
  [word = '', ...rest]: readonly string[],
  { isHelp = false } = {},
): DpsError {
  const all = meantBy(program, known, word)
  const flags = rest.filter((each) => each.startsWith('--')).map((flag) => flag.split('=')[0])
  // If the options are those of some of these commands, the others were not meant.
  const fitting = all.filter(({ options }) => options.some(({ long }) => flags.includes(long)))
  const lines = (fitting.length > 0 ? fitting : all).map((command) => {
    const path = pathOf(command)
    if (isHelp) return ['help', ...path]
    return [...path, ...rest.map(shellWord), ...(rest.length === 0 ? placeholders(command) : [])]
  })
  const listing =
    known.length === 0
      ? 'list all commands with: dps-node help all'
      : `see: dps-node ${known.join(' ')} --help`
  const meant = lines.map((words) => ['dps-node', ...words].join(' ')).join(' or ')
  return usageError(
    `unknown command '${[...known, word].join(' ')}'`,
    meant === '' ? listing : `did you mean: ${meant}`,
  )
}

/** Returns the words of a command, for example `['trash', 'ls']`. */
export function pathOf(command: Command): string[] {
  return command.parent === null ? [] : [...pathOf(command.parent), command.name()]
}

/** Exact names count more than near ones, and commands of the given group more than others. */
function meantBy(program: Command, known: readonly string[], given: string): Command[] {
  const word = given.toLowerCase()
  const all = commandsBelow(program)
  const here = all.filter((command) => pathOf(command.parent!).join(' ') === known.join(' '))
  const named = (commands: Command[], name: string | undefined) =>
    commands.filter((command) => command.name() === name)
  const near = (commands: Command[]) => {
    const names = commands.map((command) => command.name())
    return named(commands, nearestOf(word, names))
  }
  const renamed = named(here, OTHER_NAMES.get(word))
  const anywhere = named(all, word)
  const choices =
    known.length === 0
      ? [[...renamed, ...anywhere], near(here), near(all)]
      : [renamed, near(here), anywhere.length <= 2 ? anywhere : []]
  return choices.find((commands) => commands.length > 0) ?? []
}

function commandsBelow(parent: Command): Command[] {
  return parent.commands.flatMap((command) => [command, ...commandsBelow(command)])
}

/** The required arguments in capitals, for example `TOKEN`. */
function placeholders({ registeredArguments }: Command): string[] {
  const required = registeredArguments.filter((argument) => argument.required)
  return required.map((argument) => argument.name().split('|').at(-1)!.toUpperCase())
}
