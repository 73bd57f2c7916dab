import { posix } from 'node:path'
import { expect, test } from 'vitest'
import { searchMatcher } from '../../src/base/index.js'

test.each([
  ['*.pdf', 'Tax 2026.PDF', 'a.pdf.txt'],
  ['**/*.pdf', '.a.pdf', 'apdf'],
  ['tax *.pdf', 'my tax.pdf', 'rent.pdf'],
  ['my tax*.pdf', 'my tax 2.pdf', 'our tax.pdf'],
  ['img_??.jpg', 'IMG_😀한.jpg', 'IMG_😀.jpg'],
  ['[a-c]*[!0-9]', 'beta', 'beta2'],
  ['[a-]', '-', 'b'],
  ['*.{jp*g,png,}', 'a.jpeg', 'a.gif'],
  ['[2026]', 'scan [2026].pdf', 'scan 2026.pdf'],
  ['*[*]', 'a*', 'ab'],
  ['*[{(', 'a[{(', 'a'],
  ['cafe*', 'Café.txt', 'a café'],
  ['plan big', 'Big plans', 'plans'],
  ['*ab*ab', 'aabab', 'aab'],
  ['tax 2025', 'Tax/2025', 'Rent/2025'],
  ['tax', 'Tax', 'Tax/2025'],
  ['2025 *.pdf tax', 'Täx/old/2025/a.pdf', 'Tax/2024/a.pdf'],
  ['tax/2025/', 'Tax/2025', 'Ta/x2025'],
  ['* a', 'a/b', 'b/c'],
  ['Tax/*.pdf', 'old/Tax/bill.pdf', 'Tax/2025/bill.pdf'],
  ['2025/tax', '2025/Tax', 'Tax/2025'],
  ['tax/2025 bill', 'Tax/2025/q1/bill.pdf', '2025/Tax/bill.pdf'],
])('%s matches %s, but not %s', (text, found, other) => {
  const matches = searchMatcher(text)
  const isFound = (path: string) => matches(posix.basename(path), () => posix.dirname(`/${path}`))
  expect([found, other].map(isFound)).toEqual([true, false])
})
