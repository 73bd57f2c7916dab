// @module-tag full
/** The folder picker, names that already exist, search, and the markers of shared folders. */
import { posix } from 'node:path'
import type { Page } from 'playwright-core'
import { afterAll, expect, test } from 'vitest'
import { spawnNode, type TestNode } from '../support/processes.js'
import {
  barriers,
  closeBrowser,
  type Files,
  hasBrowser,
  logIn,
  openDrive,
  openPage,
  putFiles,
  requestFile,
  row,
} from './browser.js'

afterAll(closeBrowser)

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true })
const option = (page: Page, name: string) => page.getByRole('option', { name })
const said = (page: Page, text: string) => page.getByRole('alertdialog', { name: text }).waitFor()

async function call(node: TestNode, method: string, message: object) {
  const response = await fetch(`${node.api}/dps.api.v1.${method}`, {
    method: 'POST',
    headers: { authorization: `Bearer ${node.token}`, 'content-type': 'application/json' },
    body: JSON.stringify(message),
  })
  const text = await response.text()
  expect(response.status, text).toBe(200)
  return JSON.parse(text)
}

async function driveWith(files: Files): Promise<TestNode> {
  const node = await spawnNode()
  const folders = new Set(Object.keys(files).map(posix.dirname))
  await node.ok(['mkdir', '-p', ...folders])
  await putFiles(node, files)
  return node
}

/** Returns the content of each file, or null if it doesn't exist. */
function textsOf(node: TestNode, ...paths: string[]) {
  return Promise.all(
    paths.map(async (path) => {
      const response = await requestFile(node, path)
      return response.ok ? response.text() : null
    }),
  )
}

async function openAt(node: TestNode, folder: string) {
  const opened = await openDrive({ node })
  await opened.page.getByRole('searchbox').waitFor()
  await opened.page.goto(`${node.api}/#${folder}`)
  await opened.page
    .getByRole('heading', { level: 1, name: posix.basename(folder) || 'Drive' })
    .waitFor()
  return opened
}

/** Creates kim, who can edit /kim and /family, but only view /family/archive. */
async function logInKim(node: TestNode, folder: string, isPhone = false) {
  const { password } = await call(node, 'AccessService/SetUser', {
    name: 'kim',
    role: 'ROLE_WRITER',
    isNew: true,
    newPassword: true,
    paths: ['/kim', '/family', '/family/archive'],
    readOnly: { paths: ['/family/archive'] },
  })
  const { page } = await openPage(`${node.api}/#${folder}`, { isPhone })
  await logIn(page, 'kim', password)
  return page
}

test.skipIf(!hasBrowser)(
  'the picker moves and copies, with the mouse or the keyboard',
  async () => {
    const node = await driveWith({
      '/in/a.txt': 'a',
      '/in/sub/d.txt': 'd',
      '/in/v1.2/b.txt': 'b',
      '/out/v1.2/c.txt': 'c',
    })
    const { page, errors } = await openAt(node, '/in')
    await row(page, 'a.txt').click()
    await row(page, 'v1.2').click({ modifiers: ['Control'] })
    await button(page, 'Move').click()
    await page.getByRole('dialog', { name: 'Move 2 items' }).waitFor()
    await page.getByText('Already in “in”').waitFor()
    expect(await button(page, 'Move here').isDisabled()).toBe(true)
    expect(await option(page, 'v1.2').isDisabled(), 'not into itself').toBe(true)
    expect(await barriers(page)).toEqual([])
    // The shortcuts of the list must not act behind the dialog.
    await page.keyboard.press('Delete')
    await button(page, 'Drive').click()
    await option(page, 'in').dblclick({ delay: 100 })
    await page.getByRole('listbox', { name: 'Folders in in' }).waitFor()
    await button(page, 'Drive').click()
    await option(page, 'out').waitFor()
    await page.keyboard.press('End')
    await page.keyboard.press('Enter')
    await page.getByRole('listbox', { name: 'Folders in out' }).waitFor()
    await button(page, 'Move here').click()
    await page.getByRole('dialog', { name: '“v1.2” already exists in “out”' }).waitFor()
    expect(await button(page, 'Replace').count(), 'folders are not replaced').toBe(0)
    await button(page, 'Keep both').click()
    await said(page, 'Moved 2 items to “out”')
    expect(await textsOf(node, '/out/a.txt', '/out/v1.2 2/b.txt', '/out/v1.2/c.txt')).toEqual([
      'a',
      'b',
      'c',
    ])
    await button(page, 'Undo').click()
    await page.getByText('2 of 3 selected').waitFor()
    await button(page, 'Clear selection').click()

    await row(page, 'a.txt').click({ button: 'right' })
    await page.getByRole('menuitem', { name: 'Copy to…' }).click()
    await button(page, 'New folder').click()
    await page.getByLabel('Folder name').fill('x/y')
    await page.keyboard.press('Enter')
    await page.getByText('A name can’t contain a slash').waitFor()
    await page.getByLabel('Folder name').fill('new')
    await page.keyboard.press('Enter')
    await page.getByText('No folders in here').waitFor()
    expect(await barriers(page)).toEqual([])
    await button(page, 'Copy here').click()
    await said(page, 'Copied “a.txt” to “new”')
    expect(await textsOf(node, '/in/a.txt', '/in/new/a.txt')).toEqual(['a', 'a'])

    await row(page, 'new').click()
    await page.keyboard.press('Control+x')
    await row(page, 'new').dblclick()
    await page.getByRole('heading', { level: 1, name: 'new' }).waitFor()
    await page.keyboard.press('Control+v')
    await said(page, 'You can’t move “new” into itself')
    expect(errors).toEqual([])
  },
)

test.skipIf(!hasBrowser)('replacing a file never loses it', async () => {
  const node = await driveWith({
    '/in/a.txt': 'new',
    '/in/a 2.txt': 'second',
    '/in/box/a.txt': 'old',
    '/in/cache/a.txt': 'cached',
  })
  await call(node, 'VersionsService/SetUndoWindow', { path: '/in/cache', windowMs: 0, force: true })
  const [, link] = /#share=(\S+)/.exec((await node.ok(['share', '/in/box/a.txt'])).stdout)!
  const { page } = await openAt(node, '/in')
  const both = () => textsOf(node, '/in/a.txt', '/in/box/a.txt')
  const drag = (folder: string) => row(page, 'a.txt').dragTo(row(page, folder))

  await drag('cache')
  await page.getByText('this folder keeps no earlier versions').waitFor()
  expect(await button(page, 'Replace').count()).toBe(0)
  await button(page, 'Cancel').click()

  await drag('box')
  await page.getByText('Anyone who has a link to it will see the new file').waitFor()
  expect(await barriers(page)).toEqual([])
  await putFiles(node, { '/in/box/a.txt': 'edited' })
  await button(page, 'Replace').click()
  await said(page, '“a.txt” has just changed in “box”, so it was not replaced')
  expect(await both()).toEqual(['new', 'edited'])

  await drag('box')
  await button(page, 'Replace').click()
  await said(page, 'The replaced file is kept as an earlier version')
  expect(await both()).toEqual([null, 'new'])
  expect(await (await fetch(`${node.api}/v1/shared/${link}`)).text()).toBe('new')
  const { versions } = await call(node, 'VersionsService/ListVersions', { path: '/in/box/a.txt' })
  expect(
    await (
      await fetch(`${node.api}/v1/files/in/box/a.txt?past=${versions[0].number}`, {
        headers: { authorization: `Bearer ${node.token}` },
      })
    ).text(),
  ).toBe('edited')
  await button(page, 'Undo').click()
  await expect.poll(both).toEqual(['new', 'edited'])

  await row(page, 'a.txt').click()
  await row(page, 'a 2.txt').click({ modifiers: ['Control'] })
  await page.keyboard.press('Control+c')
  await row(page, 'box').dblclick()
  await page.getByRole('heading', { level: 1, name: 'box' }).waitFor()
  const expected = {
    Skip: ['edited', 'second', null],
    'Keep both': ['edited', 'second', 'new'],
    Replace: ['new', 'second', null],
  }
  const copies = () => textsOf(node, '/in/box/a.txt', '/in/box/a 2.txt', '/in/box/a 3.txt')
  for (const [choice, texts] of Object.entries(expected)) {
    await page.keyboard.press('Control+v')
    await button(page, choice).click()
    await said(page, 'Copied')
    expect(await copies(), choice).toEqual(texts)
    await button(page, 'Undo').click()
    await expect.poll(copies).toEqual(['edited', null, null])
  }
})

test.skipIf(!hasBrowser)(
  'a move that fails halfway says how far it got, and can be undone',
  async () => {
    const node = await driveWith({
      '/in/a.txt': 'a',
      '/in/b.txt': 'b'.repeat(5000),
      '/in/small/c': '',
    })
    await call(node, 'NamespaceService/SetQuota', { path: '/in/small', limitBytes: 4000 })
    const { page } = await openAt(node, '/in')
    await row(page, 'a.txt').click()
    await row(page, 'b.txt').click({ modifiers: ['Control'] })
    await row(page, 'a.txt').dragTo(row(page, 'small'))
    await said(page, 'Moved 1 of 2 items to “small”.')
    await row(page, 'b.txt').waitFor()
    await button(page, 'Undo').click()
    await row(page, 'a.txt').waitFor()
  },
)

test.skipIf(!hasBrowser)('a limited user picks among her folders on a phone', async () => {
  const node = await driveWith({ '/family/archive/a.txt': 'a', '/secret/b.txt': 'b' })
  await node.ok(['mkdir', '-p', ...Array.from({ length: 210 }, (_, at) => `/kim/Day ${at}`)])
  const page = await logInKim(node, '/family/archive', true)
  await row(page, 'a.txt').click({ button: 'right' })
  await page.getByRole('menuitem', { name: 'Copy to…' }).waitFor()
  expect(await page.getByRole('menuitem', { name: 'Move to…' }).count()).toBe(0)
  await page.getByRole('menuitem', { name: 'Copy to…' }).click()
  await button(page, '/family').click()
  expect(await option(page, 'archive').isDisabled()).toBe(true)
  await button(page, 'Drive').click()
  await page.getByText('You have access only to some folders in “Drive”').waitFor()
  expect(await button(page, 'Copy here').isDisabled()).toBe(true)
  expect(await page.getByRole('option').allTextContents()).toEqual(['family', 'kim'])
  await option(page, 'kim').click()
  await page.getByText('Showing 200 of 210 folders').waitFor()
  await page.getByLabel('Filter folders').fill('209')
  expect(await barriers(page)).toEqual([])
  await option(page, 'Day 209').click()
  await button(page, 'Copy here').click()
  await said(page, 'Copied “a.txt” to “Day 209”')
})

test.skipIf(!hasBrowser)(
  'search covers all of a user’s folders, or only the open one',
  async () => {
    const node = await driveWith({
      '/kim/notes/plan.txt': 'own',
      '/family/plan.txt': 'shared',
      '/family/trip.txt': '',
      '/secret/plan.txt': '',
    })
    const page = await logInKim(node, '/kim')
    const places = () =>
      page
        .locator('.where')
        .allTextContents()
        .then((all) => all.sort())
    await page.getByRole('searchbox').fill('plan')
    await expect.poll(places).toEqual(['in family', 'in notes'])
    expect(await barriers(page)).toEqual([])
    await page.getByRole('switch', { name: 'Only in “kim”' }).check()
    await expect.poll(places).toEqual(['in notes'])
    await page.getByRole('searchbox').fill('trip')
    await button(page, 'Search the whole drive').click()
    await row(page, 'trip.txt').waitFor()
    await putFiles(node, { '/family/trip 2.txt': '' })
    await row(page, 'trip 2.txt').waitFor()

    // Results with the same name don't replace each other.
    await page.getByRole('searchbox').fill('plan')
    await expect.poll(places).toEqual(['in family', 'in notes'])
    await row(page, 'plan.txt').first().click()
    await page.keyboard.press('Control+a')
    await button(page, 'Move').click()
    await button(page, '/kim').click()
    await button(page, 'Move here').click()
    await said(page, 'Moved 2 items to “kim”')
    expect((await textsOf(node, '/kim/plan.txt', '/kim/plan 2.txt')).sort()).toEqual([
      'own',
      'shared',
    ])

    await page.getByRole('searchbox').fill('kim')
    await row(page, 'kim').dblclick()
    await row(page, 'notes').waitFor()
  },
)

test.skipIf(!hasBrowser)('shared folders are marked, as far as the user may know', async () => {
  const node = await driveWith({ '/family/trip/a': '', '/family/web/a': '', '/private/a': '' })
  const kim = await logInKim(node, '/family')
  await call(node, 'AccessService/SetUser', {
    name: 'noor',
    role: 'ROLE_READER',
    isNew: true,
    paths: ['/family/trip'],
  })
  await node.ok(['share', '/family/trip'])
  await node.ok(['policy', 'apply', '/family/web', 'public'])
  const marks = (page: Page, name: string) => () =>
    row(page, name)
      .getByRole('img')
      .evaluateAll((all) => all.map((one) => one.getAttribute('aria-label')))

  await kim.reload()
  await expect.poll(marks(kim, 'archive')).toEqual(['Shared with you'])
  expect(await marks(kim, 'web')()).toEqual(['Public'])
  expect(await marks(kim, 'trip')()).toEqual([])

  const { page } = await openAt(node, '/')
  await expect.poll(marks(page, 'family')).toEqual(['Shared with kim'])
  expect(await marks(page, 'private')()).toEqual([])
  await row(page, 'private').click()
  await page.keyboard.press('Control+e')
  await button(page, 'Create a link').click()
  await page.getByText('Anyone with the link').waitFor()
  await button(page, 'Close').click()
  await expect.poll(marks(page, 'private')).toEqual(['Shared by 1 link'])

  await row(page, 'family').dblclick()
  await node.ok(['mv', '/family/trip', '/family/rome'])
  await expect.poll(marks(page, 'rome')).toEqual(['Shared with noor', 'Shared by 1 link'])
  await button(page, 'Grid').click()
  await expect.poll(marks(page, 'rome')).toHaveLength(2)
  expect(await barriers(page)).toEqual([])
})

test.skipIf(!hasBrowser)('a dialog that can’t be loaded leaves the drive open', async () => {
  const { page } = await openAt(await driveWith({ '/in/a.txt': 'a' }), '/in')
  await page.route(/folder-picker/, (route) => route.abort())
  await row(page, 'a.txt').click()
  await button(page, 'Move').click()
  await page.getByRole('dialog', { name: 'Not available' }).waitFor()
  await button(page, 'Close').click()
  await page.getByRole('dialog').waitFor({ state: 'detached' })
  await page.keyboard.press('Control+x')
  await said(page, 'To move “a.txt”')
})

test.skipIf(!hasBrowser)('an action covers search results from several folders', async () => {
  const node = await driveWith({ '/plans/plan 1': 'a', '/z/plan 5': 'b' })
  const { page } = await openAt(node, '/')
  const selectAll = async (text: string, count: number) => {
    await page.getByRole('searchbox').fill(text)
    await page.getByText('Results from the whole drive').waitFor()
    await expect.poll(() => page.getByRole('row').count()).toBe(count)
    await row(page, 'plan 1').click()
    await page.keyboard.press('Control+a')
  }
  await selectAll('plan?[0-9]', 2)
  await page.keyboard.press('Control+d')
  await said(page, 'Copied 2 items')
  const copies = () => textsOf(node, '/plans/plan 2', '/z/plan 6')
  expect(await copies()).toEqual(['a', 'b'])
  await button(page, 'Undo').click()
  await expect.poll(copies).toEqual([null, null])

  // The first file is deleted with its folder, which must not stop the deletion of the second.
  await selectAll('plan', 3)
  await page.keyboard.press('Delete')
  await expect.poll(() => textsOf(node, '/plans/plan 1', '/z/plan 5')).toEqual([null, null])
  await button(page, 'Undo').click()
  await expect.poll(() => page.getByRole('row').count()).toBe(3)
})

test.skipIf(!hasBrowser)('an open search is not repeated for unrelated changes', async () => {
  const node = await driveWith({ '/in/a.txt': '', '/out/plan.txt': '' })
  const { page } = await openAt(node, '/in')
  // Once the list has followed a change, the start of the change stream can't repeat the search.
  await row(page, 'a.txt').waitFor()
  await putFiles(node, { '/in/b.txt': '' })
  await row(page, 'b.txt').waitFor()
  let searches = 0
  page.on('request', (request) => {
    if (request.url().endsWith('/SearchPaths') && request.postData()?.includes('"plan"')) searches++
  })
  await page.getByRole('searchbox').fill('plan')
  await row(page, 'plan.txt').waitFor()
  for (const path of ['/in/c.txt', '/in/d.txt', '/in/e.txt'])
    await Promise.all([page.waitForResponse(/ListPath/), putFiles(node, { [path]: '' })])
  await node.ok(['rm', '-r', '/out'])
  await page.getByText('No results for “plan”').waitFor()
  expect(searches).toBe(2)
})
