// @module-tag full
/** Conflicts of sync in the web app, with a real node behind it. */
import type { Page } from 'playwright-core'
import { afterAll, expect, test } from 'vitest'
import { photo } from '../support/photos.js'
import {
  barriers,
  closeBrowser,
  hasBrowser,
  logIn,
  openDrive,
  openPage,
  putFiles,
  requestFile,
  row,
} from './browser.js'

afterAll(closeBrowser)

const PLAN = '/docs/plan.txt'
const COPY = '/docs/plan (conflict, laptop, 2026-12-26).txt'

test.skipIf(!hasBrowser)('a user compares versions, and keeps one or both', async () => {
  const { node, page, errors } = await openDrive()
  await node.ok(['mkdir', '/docs'])
  await putFiles(node, {
    [PLAN]: 'Saturday\nbuy milk\n',
    [COPY]: 'Saturday\nbuy bread\n',
    '/docs/cat.jpg': photo('small.jpg'),
    '/docs/cat (conflicted copy 2026-12-26 143012).jpg': photo('small.jpg'),
    '/docs/blob (conflict, nas, 2026-12-26)': '\0\x01',
  })
  const textOf = async (path: string) => (await requestFile(node, path)).text()
  const click = (name: string) => page.getByRole('button', { name, exact: true }).click()
  const keepLast = () => page.getByRole('button', { name: 'Keep this one' }).last().click()

  await page.getByRole('link', { name: 'Conflicts' }).click()
  await click('Compare plan.txt')
  await page.getByRole('heading', { name: 'Copy from laptop' }).waitFor()
  expect(await page.locator('mark').allTextContents()).toEqual(['buy milk\n', 'buy bread\n'])
  expect(await barriers(page)).toEqual([])
  await putFiles(node, { [PLAN]: 'Sunday\n' })
  await keepLast()
  await page.getByText('One of the versions has just changed').waitFor()
  await page.getByText('Sunday').waitFor()
  expect(await textOf(PLAN)).toBe('Sunday\n')
  await keepLast()
  await page.getByText('The other is in its version history').waitFor()
  expect(await textOf(PLAN)).toBe('Saturday\nbuy bread\n')
  await page.getByRole('button', { name: 'Compare plan.txt' }).waitFor({ state: 'detached' })
  await click('Undo')
  await click('Compare plan.txt')
  await click('Keep both')
  await page.getByText('Kept “plan (laptop).txt”').waitFor()
  expect(await textOf('/docs/plan (laptop).txt')).toBe('Saturday\nbuy bread\n')
  expect(await textOf(PLAN)).toBe('Sunday\n')

  await click('Compare blob')
  await page.getByText('The original was moved or deleted').waitFor()
  await page.getByText('No preview').waitFor()
  await keepLast()
  await page.getByText('Kept one version of “blob”').waitFor()
  expect(await textOf('/docs/blob')).toBe('\0\x01')
  expect(errors.filter((error) => !/status of 40[49]/.test(error))).toEqual([])

  const added = await node.ok(['user', 'add', 'noor', '--role', 'reader', '--path', '/', '--json'])
  const { page: phone } = await openPage(`${node.api}/#conflicts`, { isPhone: true })
  await phone.getByLabel('Name').fill('noor')
  await phone.getByLabel('Password').fill(JSON.parse(added.stdout).password)
  await phone.getByRole('button', { name: 'Log in' }).click()
  await phone.getByRole('button', { name: 'Compare cat.jpg' }).click()
  await phone.getByText('You have read-only access here').waitFor()
  const [left, right] = await phone.getByRole('dialog').getByRole('img').all()
  await expect
    .poll(() => phone.evaluate('[...document.images].every((image) => image.naturalWidth > 0)'))
    .toBe(true)
  const { x, width } = (await left!.boundingBox())!
  expect((await right!.boundingBox())!.x).toBeGreaterThan(x + width)
  expect(await phone.getByRole('button', { name: /^Keep/ }).count()).toBe(0)
  expect(await barriers(phone)).toEqual([])
})

test.skipIf(!hasBrowser)(
  'Conflicts and Trash are offered only to those who can use them',
  async () => {
    const { node, page } = await openDrive()
    await node.ok(['mkdir', '/docs', '/other'])
    const link = (on: Page, name: string) => on.getByRole('link', { name })
    await link(page, 'Trash').waitFor()
    expect(await link(page, 'Conflicts').count()).toBe(0)
    await putFiles(node, { [COPY]: 'a', '/other/a.txt': 'a' })
    await link(page, 'Conflicts').waitFor()
    await node.ok(['rm', '-r', '/docs'])
    await link(page, 'Conflicts').waitFor({ state: 'detached' })
    await node.ok(['undo'])
    await link(page, 'Conflicts').waitFor()

    const added = await node.ok([
      'user',
      'add',
      'noor',
      '--role',
      'reader',
      '--path',
      '/other',
      '--json',
    ])
    const { page: phone } = await openPage(`${node.api}/#/other`, { isPhone: true })
    const searched = phone.waitForResponse(/SearchPaths/)
    await logIn(phone, 'noor', JSON.parse(added.stdout).password)
    await searched
    await row(phone, 'a.txt').waitFor()
    expect(await link(phone, 'Trash').count()).toBe(0)
    await phone.getByRole('button', { name: 'More', exact: true }).click()
    await phone.getByRole('menuitem', { name: 'Devices' }).waitFor()
    const conflicts = phone.getByRole('menuitem', { name: 'Conflicts' })
    expect(await conflicts.count()).toBe(0)
    await node.ok(['mv', COPY, '/other'])
    await conflicts.waitFor()
  },
)
