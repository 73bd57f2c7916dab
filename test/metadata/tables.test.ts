/** Every key prefix and command number belongs to one subject. */
import { expect, test } from 'vitest'
import { COMMANDS } from '../../src/metadata/commands/table.js'
import { COMMAND_NUMBERS } from '../../src/metadata/machine/command-numbers.js'
import { PREFIX } from '../../src/metadata/machine/keys.js'
import { sources } from '../support/architecture.js'

test('no two subjects share a prefix, and no two commands a number', () => {
  const prefixes = Object.values(PREFIX)
  expect(new Set(prefixes).size).toBe(prefixes.length)
  for (const prefix of prefixes) expect(prefix).toMatch(/^[A-Za-z]\/$/)
  const numbers = Object.values(COMMAND_NUMBERS)
  expect(new Set(numbers).size).toBe(numbers.length)
})

test('every command has the number of its name in the list, and every number a command', () => {
  const used = Object.fromEntries(COMMANDS.map(({ type, tag }) => [type, tag]))
  expect(used).toEqual(COMMAND_NUMBERS)
  expect(COMMANDS).toHaveLength(Object.keys(COMMAND_NUMBERS).length)
})

/** The pages of the history have a database of their own. */
const OTHERS = ['metadata/machine/keys.ts', 'metadata/replica/page-files.ts']

test('keys are made from the list of prefixes only', () => {
  const own = [...sources()].flatMap(([path, text]) => {
    if (!path.startsWith('metadata/') || OTHERS.includes(path)) return []
    return text.match(/(keyOf|rangeOf|startsWith)\(\s*['"`][A-Za-z]\//g) ?? []
  })
  expect(own).toEqual([])
})
