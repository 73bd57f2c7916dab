import { expect, test } from 'vitest'
import { WriteScope } from '../../src/base/index.js'

const scope = new WriteScope({
  paths: ['/family', '/family/kid', '/family/kid/school/grades', '/notes'],
  readOnlyPaths: ['/family', '/family/kid/school/grades'],
})

test.each([
  // path, has, hasTree, leadsTo
  ['/', false, false, true],
  ['/other', false, false, false],
  ['/family', false, false, true],
  ['/family/photo.jpg', false, false, false],
  ['/family/kids', false, false, false],
  ['/family/kid', true, false, true],
  ['/family/kid/school', true, false, true],
  ['/family/kid/school/essay', true, true, true],
  ['/family/kid/school/grades', false, false, false],
  ['/family//kid/school/grades/2025/', false, false, false],
  ['s3://family/kid/school/grades/a', false, false, false],
  ['s3://notes/a', true, true, true],
  ['/family/kid/.dpsignore', false, false, false],
  ['/notes/.dpsignore', true, true, true],
])('the innermost folder takes precedence for %s', (path, ...expected) => {
  expect([scope.has(path), scope.hasTree(path), scope.leadsTo(path)]).toEqual(expected)
})

test('a folder that is listed under two spellings is read-only if one of them is', () => {
  expect(new WriteScope({ paths: ['/a/', '/a'], readOnlyPaths: ['/a'] }).has('/a/b')).toBe(false)
})
