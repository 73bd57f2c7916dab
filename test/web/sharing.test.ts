// @module-tag full
/** Sharing with people and by link, and what a person with limited access can do. */
import { readFileSync } from 'node:fs'
import type { Page } from 'playwright-core'
import { afterAll, describe, expect, test } from 'vitest'
import { spawnNode, type TestNode } from '../support/processes.js'
import {
  barriers,
  closeBrowser,
  hasBrowser,
  logIn,
  openAdvanced,
  openDrive,
  openPage,
  putFiles,
  requestFile,
  row,
} from './browser.js'

afterAll(closeBrowser)

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true })

/** Calls an API method as the owner. This is quicker than to start a command. */
async function call(node: TestNode, method: string, request: object = {}) {
  const response = await fetch(`${node.api}/dps.api.v1.${method}`, {
    method: 'POST',
    headers: { authorization: `Bearer ${node.token}`, 'content-type': 'application/json' },
    body: JSON.stringify(request),
  })
  const text = await response.text()
  if (!response.ok) throw new Error(`${method}: ${text}`)
  return JSON.parse(text)
}

/** Adds a user with the password `a long password`, and creates their folders. */
function addUser(node: TestNode, name: string, write: string[], read: string[] = [], more = {}) {
  const folders = { paths: [...write, ...read], readOnly: { paths: read } }
  const user = { name, isNew: true, password: 'a long password', role: 'ROLE_WRITER' }
  return call(node, 'AccessService/SetUser', { ...user, ...folders, ...more })
}

/** Returns a user's role and folders, such as `writer /a /b(read)`. */
async function accessOf(node: TestNode, name: string): Promise<string> {
  const { users } = await call(node, 'AccessService/ListUsers')
  const {
    role,
    paths = [],
    readOnlyPaths = [],
  } = users.find((user: { name: string }) => user.name === name)
  const folders = paths.map((path: string) => path + (readOnlyPaths.includes(path) ? '(read)' : ''))
  return [role.replace('ROLE_', '').toLowerCase(), ...folders.sort()].join(' ')
}

const move = (node: TestNode, from: string, to: string) =>
  call(node, 'NamespaceService/Move', { from, to })

async function expectNoBarriers(page: Page): Promise<void> {
  expect(await barriers(page)).toEqual([])
}

describe.skipIf(!hasBrowser)('sharing', () => {
  test.for(['desktop', 'phone'])(
    'the dialog shows and changes who has access (%s)',
    async (size) => {
      const node = await spawnNode()
      await addUser(node, 'kim', ['/family'], ['/family/photos'])
      await addUser(node, 'noor', ['/family'])
      await addUser(node, 'gran', ['/letters'], [], { role: 'ROLE_READER', displayName: 'Grandma' })
      await addUser(node, 'sam', ['/'], [], { role: 'ROLE_ADMIN' })
      await putFiles(node, { '/family/photos/beach.txt': 'a beach' })
      await call(node, 'AccessService/CreateToken', {
        label: 'backup',
        readOnly: true,
        paths: ['/'],
      })
      await call(node, 'AccessService/CreateToken', {
        label: 'other',
        paths: ['/letters'],
        readOnly: true,
      })
      await call(node, 'AccessService/CreateToken', {
        paths: ['/family'],
        share: 'SHARE_KIND_VIEW',
      })
      await call(node, 'DeviceService/InviteDevice', { name: 'laptop', paths: ['/'] })
      await call(node, 'S3Service/CreateKey', { path: '/family' })
      const { page, errors } = await openDrive({ node, isPhone: size === 'phone' })
      await row(page, 'family').waitFor()
      await page.goto(`${node.api}/#/family/photos`)
      await row(page, 'beach.txt').waitFor()
      if (size === 'phone') await button(page, 'Details').click()
      await page.getByRole('complementary').getByRole('button', { name: 'Share' }).click()

      const dialog = page.getByRole('dialog', { name: 'Share “photos”' })
      const line = (text: string) => dialog.getByRole('listitem').filter({ hasText: text })
      await line('kim').getByText('Shared directly').waitFor()
      await line('noor').getByText('Through /family').waitFor()
      await line('sam').getByText('Administrator').waitFor()
      await line('backup').getByText('Token · Has the whole drive').waitFor()
      await line('laptop').getByText('Device').waitFor()
      await line('S3 key · Through /family').waitFor()
      await line('Anyone with the link to “family”').waitFor()
      await dialog.getByText('People and links follow this folder').waitFor()
      expect(await line('other').count()).toBe(0)
      expect(await line('Anyone with the link').count(), 'opening creates no link').toBe(1)
      await expectNoBarriers(page)

      // A reader who becomes the editor of one folder still can't change the others.
      await dialog.getByLabel('Add a person').selectOption('gran')
      await dialog.getByLabel('Add as').selectOption('Editor')
      await button(page, 'Add').last().click()
      await button(page, 'Give access').click()
      await line('Grandma').waitFor()
      expect(await accessOf(node, 'gran')).toBe('writer /family/photos /letters(read)')
      await dialog.getByLabel('Access of Grandma').selectOption('Viewer')
      await expect
        .poll(() => accessOf(node, 'gran'))
        .toBe('writer /family/photos(read) /letters(read)')
      await button(page, 'Remove Grandma').click()
      await line('Grandma').waitFor({ state: 'detached' })

      // Removing a read-only folder inside a writable one gives more access.
      await button(page, 'Remove kim').click()
      const question = page.getByRole('dialog', { name: 'Give more access' })
      await question.getByText(/\/family\/photos\s+Viewer\s+becomes\s+Editor/).waitFor()
      await question.getByText(/kim is an editor of \/family,.*remove kim from \/family,/).waitFor()
      await expectNoBarriers(page)
      await button(page, 'Cancel').click()
      await question.waitFor({ state: 'detached' })
      expect(await accessOf(node, 'kim')).toBe('writer /family /family/photos(read)')

      await dialog.getByLabel('Add a person').selectOption('New person…')
      await dialog.getByLabel('Name').fill('Zoë')
      await dialog.getByLabel('Add as').selectOption('Viewer')
      await expectNoBarriers(page)
      await button(page, 'Add').last().click()
      await page.getByRole('heading', { name: 'Send this to Zoë' }).waitFor()
      await page.keyboard.press('Escape')
      expect(await accessOf(node, 'zoe')).toBe('reader /family/photos(read)')
      await button(page, 'Remove Zoë').click()
      await dialog.getByText('This is Zoë’s only folder').waitFor()

      await button(page, 'Create a link').click()
      const address = await dialog.getByText(/#share=/).innerText()
      await expectNoBarriers(page)
      const file = `${node.api}/v1/shared/${address.replace(/.*=/, '')}/beach.txt`
      expect(await (await fetch(file)).text()).toBe('a beach')
      expect(errors).toEqual([])
    },
  )

  test('the dialog asks before it makes a viewer an editor, and lists what else changes', async () => {
    const node = await spawnNode()
    await addUser(node, 'gran', ['/photos', '/letters', '/old', '/taken'], [], {
      role: 'ROLE_READER',
    })
    await addUser(node, 'kim', ['/kim'], ['/photos'])
    await addUser(node, 'noor', ['/noor'])
    await node.ok(['rm', '-r', '/old', '/taken'])
    await node.ok(['mkdir', '/taken'])
    const before = await accessOf(node, 'gran')
    const { page } = await openDrive({ node })
    await row(page, 'photos').click()
    await page.keyboard.press('Control+e')
    const question = page.getByRole('dialog', { name: 'Give more access' })

    await page.getByLabel('Access of gran').selectOption('Editor')
    await question.getByText(/Role\s+Viewer\s+becomes\s+Editor/).waitFor()
    await question.getByText(/\/photos\s+Viewer\s+becomes\s+Editor/).waitFor()
    await question.getByText('removes gran’s permission for /old, /taken.').waitFor()
    await expectNoBarriers(page)
    await button(page, 'Cancel').click()
    await question.waitFor({ state: 'detached' })
    expect(await accessOf(node, 'gran')).toBe(before)
    await page.getByLabel('Access of gran').selectOption('Editor')
    await button(page, 'Give access').click()
    await expect.poll(() => accessOf(node, 'gran')).toBe('writer /letters(read) /photos')

    await page.getByLabel('Access of kim').selectOption('Editor')
    await button(page, 'Give access').click()
    await expect.poll(() => accessOf(node, 'kim')).toBe('writer /kim /photos')

    // Adding a person needs no question if nothing else changes.
    await page.getByLabel('Add a person').selectOption('noor')
    await page.getByLabel('Add as').selectOption('Editor')
    await button(page, 'Add').last().click()
    await expect.poll(() => accessOf(node, 'noor')).toBe('writer /noor /photos')
  })

  test('links follow a rename, and broken ones say why', async () => {
    const node = await spawnNode()
    await addUser(node, 'kim', ['/plans'])
    await putFiles(node, { '/scan.txt': 'a scan' })
    await call(node, 'AccessService/CreateToken', { paths: ['/plans'], share: 'SHARE_KIND_VIEW' })
    const { page } = await openDrive({ node })
    const share = async (name: string) => {
      await row(page, name).click()
      await page.getByRole('toolbar', { name: 'Selection' }).getByLabel('Share').click()
    }
    await share('scan.txt')
    await page.getByText(/Saving this file keeps its link.*vacant for 10 seconds/).waitFor()
    await button(page, 'Create a link').click()
    await page.getByText('#share=').waitFor()
    await page.keyboard.press('Delete')
    await expectNoBarriers(page)
    await button(page, 'Close').click()

    await row(page, 'plans').click()
    await page.keyboard.press('F2')
    await page.keyboard.type('house')
    const checked = page.waitForResponse(/ListUsers/)
    await page.keyboard.press('Enter')
    await (await checked).finished()
    await page.getByRole('link', { name: 'Links' }).click()
    const line = (text: string) =>
      page.getByRole('main').getByRole('listitem').filter({ hasText: text })
    await line('house').getByText('can view and download').waitFor()

    await node.ok(['rm', '-r', '/house'])
    await line('house')
      .getByText(/This link is broken. The shared item was deleted/)
      .waitFor()
    await node.ok(['mkdir', '/house'])
    await line('house').getByText('To share what has this name now').waitFor()
    await line('scan.txt').getByText('can view and download').waitFor()
    await expectNoBarriers(page)
    await page.goto(`${node.api}/#/`)
    await share('house')
    await page.getByRole('dialog').getByText('This link is broken').waitFor()
  })

  test('the People page changes only what was edited, and asks before widening', async () => {
    const node = await spawnNode()
    await addUser(node, 'kim', ['/kim'], ['/photos', '/music'])
    await call(node, 'DeviceService/InviteDevice', {
      name: 'tablet',
      user: 'kim',
      paths: ['/music'],
    })
    const { page } = await openDrive({ node })
    await page.getByRole('link', { name: 'Settings' }).click()
    await page.getByRole('link', { name: 'People' }).click()
    await button(page, 'Edit kim').click()
    await page.getByLabel('Display name').fill('Kim Ō')
    await button(page, 'Save').click()
    const folders = page.getByRole('group', { name: 'Folders of Kim Ō' })
    await folders.waitFor()

    // The page doesn't know about these renames.
    await move(node, '/kim', '/kims')
    await folders.getByLabel('Access to folder 2').selectOption('Editor')
    await button(page, 'Save').click()
    await page.getByText(/\/photos\s+Viewer\s+becomes\s+Editor/).waitFor()
    expect(await accessOf(node, 'kim')).toBe('writer /kims /music(read) /photos(read)')
    await button(page, 'Give access').click()
    await expect
      .poll(() => folders.getByLabel('Folder 1', { exact: true }).inputValue())
      .toBe('/kims')
    await folders.getByLabel('Access to folder 2').selectOption('Viewer')
    await move(node, '/photos', '/pictures')
    await button(page, 'Save').click()
    await page.getByText('/photos is no longer one of Kim Ō’s folders').waitFor()
    await button(page, 'Cancel').click()
    const access = 'writer /kims /music(read) /pictures'
    expect(await accessOf(node, 'kim')).toBe(access)

    await page.getByLabel('Role of Kim Ō').selectOption('admin')
    await page.getByText('People, machines and settings').waitFor()
    await expectNoBarriers(page)
    await button(page, 'Give access').click()
    await page.getByText('With another role: /kims, /pictures, /music (viewer)').waitFor()
    await page.getByLabel('Role of Kim Ō').selectOption('writer')
    await expect.poll(() => accessOf(node, 'kim')).toBe(access)

    await node.ok(['rm', '-r', '/music', '/pictures'])
    await node.ok(['mkdir', '/music'])
    await page.goto(`${node.api}/#devices`)
    await page.getByText('No access to /music').waitFor()
    await page.getByText('Belongs to Kim Ō').waitFor()
    await page.goto(`${node.api}/#system/people`)
    await page.getByText('/music was deleted, and something else has taken its name').waitFor()
    await page.getByLabel('Name').fill('Zoë Groß')
    expect(await page.getByLabel('Login').inputValue()).toBe('zoe-gross')
    await expectNoBarriers(page)
    await page.getByRole('button', { name: 'Grant the new folder' }).click()
    await button(page, 'Give access').click()
    await expect.poll(() => accessOf(node, 'kim')).toBe(access)
    await page.getByRole('button', { name: 'Remove: /pictures' }).click()
    await expect.poll(() => accessOf(node, 'kim')).toBe('writer /kims /music(read)')
  })

  test('an admin whose former folders were all replaced has none with another role', async () => {
    const node = await spawnNode()
    await addUser(node, 'kim', ['/kim'])
    await addUser(node, 'sam', ['/'], [], { role: 'ROLE_ADMIN' })
    await call(node, 'AccessService/SetUser', { name: 'kim', role: 'ROLE_ADMIN' })
    await node.ok(['rm', '-r', '/kim'])
    await node.ok(['mkdir', '/kim'])
    const { page } = await openDrive({ node })
    await page.getByRole('link', { name: 'Settings' }).click()
    await page.getByRole('link', { name: 'People' }).click()
    const kept = page.getByText('With another role')
    await kept.first().waitFor()
    expect(await kept.allInnerTexts()).toEqual([
      'With another role: no folders',
      'With another role: the whole drive',
    ])
    await page.getByLabel('Role of kim').selectOption('writer')
    await expect.poll(() => accessOf(node, 'kim')).toBe('writer')
  })

  test('a person restores copies, is told what is read-only, and stays through a rename', async () => {
    const node = await spawnNode()
    await addUser(node, 'zoe', ['/zoe'], ['/family/photos'], { displayName: 'Zoë' })
    await putFiles(node, {
      '/family/photos/a.txt': 'first',
      '/family/photos/b.txt': 'deleted',
      '/zoe/own.txt': 'own',
    })
    await call(node, 'HistoryService/Seal')
    await putFiles(node, { '/family/photos/a.txt': 'second' })
    await requestFile(node, '/family/photos/b.txt', { method: 'DELETE' })
    const { page } = await openPage(`${node.api}/#/family/photos`)
    await logIn(page, 'zoe', 'a long password')
    const restoreCopy = async (name: string, path: string) => {
      await button(page, name).click()
      await page.getByRole('menuitem', { name: 'To /zoe' }).click()
      await page.getByText(`Restored a copy as ${path}`).waitFor()
    }
    const read = async (path: string) => (await requestFile(node, path)).text()

    await row(page, 'a.txt').click()
    await page.keyboard.press('Delete')
    await page.getByRole('alertdialog', { name: '“a.txt” is read-only for you.' }).waitFor()
    await row(page, 'a.txt').click({ button: 'right' })
    await page.getByText('Some actions aren’t available').waitFor()
    await expectNoBarriers(page)
    await page.keyboard.press('Escape')
    await restoreCopy('Restore a copy', '/zoe/a.txt')
    await page.goto(`${node.api}/#trash`)
    await restoreCopy('Restore a copy of b.txt', '/zoe/b.txt')
    await expectNoBarriers(page)
    await page.goto(`${node.api}/#history/family/photos`)
    await restoreCopy('Restore a copy of a.txt', '/zoe/a 2.txt')
    await restoreCopy('Restore a copy', '/zoe/photos')
    await expectNoBarriers(page)
    const copies = ['a.txt', 'b.txt', 'a 2.txt', 'photos/b.txt'].map((name) => read(`/zoe/${name}`))
    expect(await Promise.all(copies)).toEqual(['first', 'deleted', 'first', 'deleted'])

    await page.goto(`${node.api}/#/zoe`)
    await row(page, 'own.txt').click()
    await page.keyboard.press('Delete')
    await expect.poll(async () => (await requestFile(node, '/zoe/own.txt')).status).toBe(404)
    await button(page, 'Undo').click()
    await expect.poll(() => read('/zoe/own.txt')).toBe('own')

    // The first move changes only a name inside her folder, and the others change her permissions.
    await row(page, 'photos').dblclick()
    await page.getByRole('heading', { name: 'photos', level: 1 }).waitFor()
    await move(node, '/zoe/photos', '/zoe/old')
    await page.getByRole('heading', { name: 'old', level: 1 }).waitFor()
    await move(node, '/zoe', '/kid')
    await page.waitForURL(/#\/kid\/old$/)
    await row(page, 'b.txt').waitFor()
    await button(page, 'Add').waitFor()

    // Her top folders are downloaded as one archive, although she has no access to their parent.
    await call(node, 'AccessService/SetUser', {
      name: 'zoe',
      changes: [{ path: '/music', access: 'FOLDER_ACCESS_READ' }],
    })
    await page.goto(`${node.api}/#/`)
    await row(page, 'music').click()
    await row(page, 'kid').click({ modifiers: ['Control'] })
    const [download] = await Promise.all([
      page.waitForEvent('download'),
      button(page, 'Download').click(),
    ])
    expect(readFileSync(await download.path(), 'latin1')).toMatch(/kid\/.*music\//s)
    await page.goto(`${node.api}/#account`)
    await page.getByText('You are logged in as Zoë (zoe).').waitFor()
  })

  test('a phone shows every tab of the settings without scrolling', async () => {
    const { page } = await openDrive({ isPhone: true, width: 360 })
    await page.getByRole('link', { name: 'Open the settings' }).click()
    const { x, width } = (await page.getByRole('link', { name: 'Advanced' }).boundingBox())!
    expect(Math.floor(x + width)).toBeLessThanOrEqual(360)
  })

  test('a backup comes first, and an operator’s terms appear only under Advanced', async () => {
    const { node, page } = await openDrive()
    await page.getByRole('heading', { name: 'Your drive is ready.' }).waitFor()
    const text = () => page.locator('body').innerText()
    const expectBackupFirst = async () =>
      expect(/backup|second machine|Add a node/i.exec(await text())?.[0]).toMatch(/backup/i)
    await expectBackupFirst()
    await expectNoBarriers(page)
    await node.ok(['status'])
    await page.getByRole('link', { name: 'Open the settings' }).click()
    await page.getByRole('row', { name: /^Versions and trash/ }).waitFor()
    const checklist = page.getByRole('region', { name: 'Protect your files' })
    expect(await checklist.getByRole('listitem').first().innerText()).toMatch(/^A backup/)
    const terms = /leader|healing|workers|ballast|garbage|latency|slowest/i
    expect(await text()).not.toMatch(terms)
    await expectNoBarriers(page)
    await page.getByRole('link', { name: 'Nodes' }).click()
    await button(page, 'Add a node').waitFor()
    expect(await text()).not.toMatch(terms)
    await page.getByRole('rowheader').getByRole('link').click()
    await page.getByRole('heading', { name: 'Disk usage' }).waitFor()
    expect(await text()).not.toMatch(terms)
    await page.getByRole('link', { name: 'Advanced' }).click()
    await page.getByRole('row', { name: /^Ballast/ }).waitFor()
    await page.getByRole('heading', { name: 'Write latency' }).waitFor()
    await expectNoBarriers(page)
    await openAdvanced(page, 'Healing')
    await page.getByRole('heading', { name: 'Healing' }).waitFor()
  })
})

test.skipIf(!hasBrowser).for(['desktop', 'phone'])(
  'an admin chooses whether a person sees the past (%s)',
  async (size) => {
    const node = await spawnNode()
    await addUser(node, 'kim', ['/kim'])
    await call(node, 'NamespaceService/Mkdir', { path: '/trip' })
    await putFiles(node, { '/trip/plan.txt': 'a plan' })
    const pastPaths = async () =>
      (await call(node, 'AccessService/ListUsers')).users[0].pastPaths ?? []
    const { page, errors } = await openDrive({ node, isPhone: size === 'phone' })
    await row(page, 'trip').waitFor()
    await page.goto(`${node.api}/#/trip`)
    await row(page, 'plan.txt').waitFor()
    if (size === 'phone') await button(page, 'Details').click()
    await page.getByRole('complementary').getByRole('button', { name: 'Share' }).click()
    const dialog = page.getByRole('dialog', { name: 'Share “trip”' })
    await dialog.getByLabel('Add a person').selectOption('kim')
    await dialog.getByLabel('Also show versions').check()
    await button(page, 'Add').last().click()
    await dialog.getByRole('checkbox', { name: 'kim: Sees the past', checked: true }).waitFor()
    expect(await pastPaths()).toEqual(['/trip'])

    await dialog.getByLabel('Add a person').selectOption('New person…')
    await expectNoBarriers(page)
    await page.goto(`${node.api}/#system/people`)
    await page.reload()
    await page.getByRole('checkbox', { name: 'the past of /trip', checked: true }).click()
    await expect.poll(pastPaths).toEqual([])
    await expectNoBarriers(page)
    expect(errors).toEqual([])
  },
)

test.skipIf(!hasBrowser)('the Share dialog does not follow a file to its backup', async () => {
  const node = await spawnNode()
  await putFiles(node, { '/notes.txt': 'first' })
  const { page } = await openDrive({ node })
  await row(page, 'notes.txt').click()
  await page.keyboard.press('Control+e')
  await page.getByRole('dialog').waitFor()
  await node.ok(['mv', '/notes.txt', '/notes.bak'])
  await page.getByText('notes.bak').first().waitFor({ state: 'attached' })
  expect(await page.getByRole('dialog').locator('h2').textContent()).toBe('Share “notes.txt”')
})

describe.skipIf(!hasBrowser)('the past and links', () => {
  test.for(['desktop', 'phone'])('a restore asks about a shared namesake (%s)', async (size) => {
    const node = await spawnNode()
    await call(node, 'NamespaceService/Mkdir', { path: '/office' })
    await putFiles(node, { '/office/a.txt': 'secret', '/office/b.txt': 'secret' })
    await call(node, 'HistoryService/Seal')
    await requestFile(node, '/office/a.txt', { method: 'DELETE' })
    await call(node, 'NamespaceService/RemovePath', { path: '/office', recursive: true })
    await addUser(node, 'gran', [], ['/office'])
    const has = async (path: string) => (await requestFile(node, path, { method: 'HEAD' })).ok
    const { page } = await openDrive({ node, isPhone: size === 'phone' })
    await row(page, 'office').waitFor()
    const dialog = page.getByRole('dialog', { name: 'Restore into a shared folder?' })

    await page.getByRole('link', { name: 'Trash' }).first().click()
    await button(page, 'Restore a.txt').click()
    await dialog.getByText('/office (restored)').waitFor()
    await expectNoBarriers(page)
    await page.keyboard.press('Escape')
    await button(page, 'Restore a.txt').click()
    await button(page, 'Restore separately').click()
    await page.getByText('using /office (restored) instead of /office').first().waitFor()
    expect([await has('/office/a.txt'), await has('/office (restored)/a.txt')]).toEqual([
      false,
      true,
    ])

    await page.goto(`${node.api}/#history/office`)
    await button(page, 'Restore b.txt').click()
    await button(page, 'Restore into the shared folder').click()
    await expect.poll(() => has('/office/b.txt')).toBe(true)
  })

  test('History compares with the present, and a search does not empty a folder', async () => {
    const node = await spawnNode()
    for (const path of ['/docs/in', '/same'])
      await call(node, 'NamespaceService/Mkdir', { path, parents: true })
    await putFiles(node, { '/docs/in/a.txt': 'one', '/same/b.txt': 'two' })
    await call(node, 'HistoryService/Seal')
    const { page } = await openDrive({ node })
    await row(page, 'docs').waitFor()
    await page.getByRole('searchbox').fill('nothing like this')
    const details = page.getByRole('complementary')
    await details.getByText('No matches').waitFor()
    expect(await details.getByRole('heading').allTextContents()).toEqual(['Search results'])
    expect(await details.getByRole('button', { name: 'Share' }).count()).toBe(0)

    await page.goto(`${node.api}/#history/`)
    await page.getByText('Nothing has changed since then').waitFor()
    await putFiles(node, { '/docs/in/a.txt': 'encrypted' })
    await page.getByText('Since then: 1 changed').waitFor()
    expect(await page.locator('.past-entries .state').allTextContents()).toEqual([
      'Changed',
      'Unchanged',
    ])
  })

  test('History claims nothing about a hidden past or an unknown present', async () => {
    const node = await spawnNode()
    await addUser(node, 'kim', ['/kim'])
    await call(node, 'NamespaceService/Mkdir', { path: '/trip' })
    await putFiles(node, { '/kim/a.txt': 'a', '/kim/b.txt': 'b' })
    await call(node, 'HistoryService/Seal')
    await call(node, 'AccessService/SetUser', { name: 'kim', paths: ['/kim', '/trip'] })
    const { page } = await openPage(`${node.api}/#history/trip`)
    await logIn(page, 'kim', 'a long password')
    await page.getByText('didn’t exist at that time, or you had no access to it').waitFor()

    // The viewer must not step from the past to a current file, which it could delete.
    await page.goto(`${node.api}/#history/kim`)
    await page.getByText('Nothing has changed since then').waitFor()
    await button(page, 'a.txt').click()
    expect(await button(page, 'Next file').isDisabled()).toBe(true)
    await button(page, 'Close').click()

    await page.route(/FollowChanges/, (route) => route.abort())
    await page.evaluate(() => document.dispatchEvent(new Event('visibilitychange')))
    await page.getByText('couldn’t compare with now').waitFor()
  })

  test('a viewer is offered links only once an admin allows them', async () => {
    const node = await spawnNode()
    await addUser(node, 'gran', ['/letters'], [], { role: 'ROLE_READER' })
    await putFiles(node, { '/letters/a.txt': 'a' })
    const { page } = await openPage(`${node.api}/#/letters`)
    await logIn(page, 'gran', 'a long password')
    await row(page, 'a.txt').click()
    await page.getByRole('complementary').getByRole('heading', { name: 'a.txt' }).waitFor()
    expect(await button(page, 'Share').count()).toBe(0)

    const { page: admin } = await openDrive({ node })
    await row(admin, 'letters').waitFor()
    await admin.goto(`${node.api}/#system/people`)
    await admin.getByLabel('gran may create links as a viewer').click()
    await admin.getByRole('checkbox', { checked: true }).waitFor()
    await expectNoBarriers(admin)
    await page.reload()
    await button(page, 'Share').first().click()
    await button(page, 'Create a link').click()
    await page.getByText('Copy the link now').waitFor()
  })
})
