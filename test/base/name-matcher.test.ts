import { expect, test } from 'vitest'
import { nameMatcher } from '../../src/base/index.js'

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
])('%s finds %s, and not %s', (text, found, other) => {
  expect([found, other].map(nameMatcher(text))).toEqual([true, false])
})
