// @module-tag slow
import { expect, test } from 'vitest'
import { guestName } from '../../web/src/state/uploads/guest-name.js'

test("a guest's file keeps as many of its folders as fit into a name", () => {
  const folder = 'ф'.repeat(70)
  expect(guestName(`Trip/${folder}/${folder}/Day 1/a.jpg`)).toBe(`${folder} - Day 1 - a.jpg`)
  expect(guestName(`Trip/${'a'.repeat(255)}`)).toBe('a'.repeat(255))
})
