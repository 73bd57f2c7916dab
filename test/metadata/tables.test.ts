/** Every key prefix belongs to one subject. */
import { expect, test } from 'vitest'
import { PREFIX } from '../../src/metadata/state-machine/keys.js'
import { sources } from '../support/architecture.js'

test('no two subjects share a prefix', () => {
  const prefixes = Object.values(PREFIX)
  expect(new Set(prefixes).size).toBe(prefixes.length)
  for (const prefix of prefixes) expect(prefix).toMatch(/^[A-Za-z]\/$/)
})

/** The pages of the history have a database of their own. */
const OTHERS = ['metadata/state-machine/keys.ts', 'metadata/replica/page-files.ts']

test('keys are built only from the list of prefixes', () => {
  const own = [...sources()].flatMap(([path, text]) => {
    if (!path.startsWith('metadata/') || OTHERS.includes(path)) return []
    return text.match(/(keyOf|rangeOf|startsWith)\(\s*['"`][A-Za-z]\//g) ?? []
  })
  expect(own).toEqual([])
})
