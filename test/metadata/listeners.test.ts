import { expect, test } from 'vitest'
import { AppliedListeners } from '../../src/metadata/state-machine/listeners.js'

test('a listener runs only for its prefixes, and after the state was replaced', () => {
  const listeners = new AppliedListeners()
  const heard = (keys: string[] | 'all') => {
    names = []
    listeners.announce(keys, { get: () => undefined })
    return names.join()
  }
  let names: string[] = []
  const add = (name: string, prefixes?: string[]) => listeners.add(() => names.push(name), prefixes)
  add('any')
  add('none', [])
  const remove = add('seal', ['m/seal', 'U/'])
  add('users', ['U/'])
  expect([['e/1'], ['m/undo'], ['e/1', 'm/seal'], ['U/ann'], 'all' as const].map(heard)).toEqual([
    'any',
    'any',
    'any,seal',
    'any,seal,users',
    'any,none,seal,users',
  ])
  remove()
  expect(heard(['m/seal', 'U/ann'])).toBe('any,users')
})
