// @module-tag full
/** An upload is done only when every file of its first listing is on the drive. */
import { randomBytes } from 'node:crypto'
import { mkdirSync, rmSync, utimesSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Page } from 'playwright-core'
import { afterAll, describe, expect, test } from 'vitest'
import { spawnNode, type TestNode } from '../support/processes.js'
import { tempDir } from '../support/temp.js'
import {
  barriers,
  chooseFiles,
  closeBrowser,
  dropFiles,
  hasBrowser,
  limitUploads,
  logIn,
  openDrive,
  openPage,
  pageHeaders,
  putFiles,
  reloadAsks,
  requestFile,
} from './browser.js'

afterAll(closeBrowser)

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true })
const dock = (page: Page) => page.getByRole('region', { name: 'Transfers' })
const headline = (page: Page, text: string) => dock(page).getByText(text, { exact: true }).waitFor()

async function missing(page: Page): Promise<string[]> {
  const lists = await dock(page).locator('.paths').allInnerTexts()
  return lists.flatMap((list) => list.split('\n')).sort()
}

/**
 * Writes a folder "Letters". Each file contains its path. Paths that end with a slash are folders.
 */
function writeLetters(...paths: string[]): string {
  const folder = join(tempDir(), 'Letters')
  for (const path of paths) {
    mkdirSync(dirname(join(folder, `${path}x`)), { recursive: true })
    if (path.endsWith('/')) continue
    writeFileSync(join(folder, path), path)
    // The browser notices a change by the time of the file.
    utimesSync(join(folder, path), 1e9, 1e9)
  }
  return folder
}

async function filesIn(node: TestNode, folder: string): Promise<string[]> {
  const { stdout } = await node.ok(['find', '*', folder])
  return (stdout.match(/.+/g) ?? []).map((path) => path.slice(folder.length + 1)).sort()
}

/** Makes the uploads of these files fail as if the connection was lost. @returns ends that */
async function block(page: Page, names: RegExp): Promise<() => Promise<void>> {
  const matches = (url: URL) => /^\/v1\/(files|shared)\//.test(url.pathname) && names.test(url.href)
  await page.context().route(matches, (route) => route.abort())
  return () => page.context().unroute(matches)
}

async function drop(page: Page, ...paths: string[]): Promise<void> {
  await dropFiles(page.locator('main .scroll'), paths)
}

/** Opens the empty folder `/in`. */
async function openFolder() {
  const { node, page } = await openDrive()
  await node.ok(['mkdir', '/in'])
  await page.goto(`${node.api}/#/in`)
  await page.getByText('Nothing in “in” yet').waitFor()
  // While the service worker takes over the page, a request may escape interception.
  await expect.poll(() => page.evaluate('navigator.serviceWorker.controller !== null')).toBe(true)
  return { node, page }
}

const untilWaiting = (page: Page) => dock(page).getByText('· waiting for connection').waitFor()

describe.skipIf(!hasBrowser)('incomplete uploads', () => {
  test('after a reload, a drop lists the files that its handles can’t reach', async () => {
    const { node, page } = await openFolder()
    const odd = ['Bank.url', 'Trip: Rome/1.jpg', 'Who pays?.txt']
    const folder = writeLetters('a.pdf', 'b.pdf', 'gone.pdf', 'Empty/', ...odd)
    const unblock = await block(page, /./)
    await drop(page, folder)
    await untilWaiting(page)
    await button(page, 'Pause all').click()
    rmSync(join(folder, 'gone.pdf'))
    await unblock()
    expect(await reloadAsks(page)).toBe(true)
    await headline(page, 'Only 2 of 6 files uploaded')
    expect(await missing(page)).toEqual([...odd, 'gone.pdf'].map((path) => `Letters/${path}`))
    expect(await barriers(page)).toEqual([])

    await chooseFiles(writeLetters('other.txt'), button(page, 'Continue Letters'))
    await page.getByText('Your selection contains none of the missing files').waitFor()
    await chooseFiles(folder, button(page, 'Continue Letters'))
    await headline(page, 'Only 5 of 6 files uploaded')
    expect(await reloadAsks(page)).toBe(false)
    await headline(page, 'An earlier upload did not finish')
    expect(await missing(page)).toEqual(['Letters/gone.pdf'])

    writeFileSync(join(folder, 'gone.pdf'), 'it is back')
    await drop(page, folder)
    await headline(page, '6 files uploaded')
    expect(await filesIn(node, '/in/Letters')).toEqual(
      ['a.pdf', 'b.pdf', 'gone.pdf', 'Empty/', 'Trip: Rome/', ...odd].sort(),
    )
  })

  /** Leaves `Who pays?.txt` missing, which the handles of a drop can't reach after a reload. */
  async function interrupt(page: Page, folder: string, uploaded: string): Promise<void> {
    const unblock = await block(page, /Who/)
    await drop(page, folder)
    await untilWaiting(page)
    await button(page, 'Pause all').click()
    await unblock()
    await reloadAsks(page)
    await dock(page)
      .getByText(new RegExp(`${uploaded}|An earlier upload did not finish`))
      .waitFor()
  }

  test('dropping a folder again also sends files that have since been deleted from the drive', async () => {
    const { node, page } = await openFolder()
    const folder = writeLetters('a.txt', 'Sub/b.txt', 'Who pays?.txt')
    await interrupt(page, folder, 'Only 2 of 3')
    await node.ok(['rm', '-r', '/in/Letters'])
    await drop(page, folder)
    await headline(page, '3 files uploaded')
    expect(await filesIn(node, '/in/Letters')).toEqual([
      'Sub/',
      'Sub/b.txt',
      'Who pays?.txt',
      'a.txt',
    ])
  })

  test('another folder with the same names doesn’t complete an upload', async () => {
    const { node, page } = await openFolder()
    await interrupt(page, writeLetters('Who pays?.txt'), 'Only 0 of 1')
    const other = writeLetters('Who pays?.txt')
    writeFileSync(join(other, 'Who pays?.txt'), 'another letter with this name')
    await drop(page, other)
    await expect.poll(() => filesIn(node, '/in/Letters')).toEqual(['Who pays?.txt'])
    await headline(page, 'Only 1 of 2 files uploaded')
    await button(page, 'Continue Letters').waitFor()
  })

  test('a file with the name, size and time of another one is a conflict', async () => {
    const { page } = await openFolder()
    const file = join(writeLetters('pay.txt'), 'pay.txt')
    await drop(page, file)
    await headline(page, '1 file uploaded')
    writeFileSync(file, 'pay 500')
    utimesSync(file, 1e9, 1e9)
    await drop(page, file)
    await button(page, 'Replace').waitFor()
    await reloadAsks(page)
    await button(page, 'Replace').waitFor()
  })

  test('consent to replace a file doesn’t extend to a newer version', async () => {
    const { node, page } = await openFolder()
    const textOf = async () => (await requestFile(node, '/in/plan.txt')).text()
    await putFiles(node, { '/in/plan.txt': 'old' })
    await drop(page, join(writeLetters('plan.txt'), 'plan.txt'))
    await button(page, 'Replace').waitFor()
    const unblock = await block(page, /plan/)
    await button(page, 'Replace').click()
    await untilWaiting(page)
    await putFiles(node, { '/in/plan.txt': 'newer' })
    await unblock()
    await button(page, 'Replace').waitFor()
    expect(await textOf()).toBe('newer')
    await button(page, 'Replace').click()
    await headline(page, '1 file uploaded')
    expect(await textOf()).toBe('plan.txt')
  })

  test('a running upload stops when another tab logs in as somebody else', async () => {
    const node = await spawnNode()
    const add = async (name: string): Promise<string> =>
      JSON.parse((await node.ok(['user', 'add', name, '--path', '/in', '--json'])).stdout).password
    const [kim, noor] = [await add('kim'), await add('noor')]
    const { page } = await openPage(`${node.api}/#/in`)
    await logIn(page, 'kim', kim)
    const folder = writeLetters(...[...'abcdefgh'].map((name) => `${name}.txt`))
    const switchUser = async () => {
      const data = { user: 'noor', password: noor }
      const answer = await page.request.post(`${node.api}/v1/session`, { data })
      const key = answer.headers()['dps-page-key']!
      await page.evaluate((key) => localStorage.setItem('page-key', key), key)
    }
    // The first files are on their way when the login changes.
    let switched: Promise<unknown> | undefined
    await page.route(/\/v1\/files\//, async (route) => {
      switched ??= switchUser()
      await switched
      await route.continue().catch(() => {})
    })
    await drop(page, folder)
    await page.getByTitle('Log out noor').waitFor()
    expect((await filesIn(node, '/in/Letters')).length).toBeLessThanOrEqual(3)
  })

  test('selected files are uploaded even if their button has since disappeared', async () => {
    const { node, page } = await openFolder()
    const chooser = page.waitForEvent('filechooser')
    await button(page, 'Choose files').click()
    await putFiles(node, { '/in/other.txt': 'from somebody else' })
    await button(page, 'Choose files').waitFor({ state: 'detached' })
    // Playwright's `setFiles` refuses an input that has left the page.
    await (await chooser).element().evaluate((input: HTMLInputElement) => {
      const chosen = new DataTransfer()
      chosen.items.add(new File(['a'], 'a.txt'))
      input.files = chosen.files
      input.dispatchEvent(new Event('change', { bubbles: true }))
    })
    await headline(page, '1 file uploaded')
  })

  test('files that change or vanish are listed, and the rest are uploaded', async () => {
    const { node, page } = await openFolder()
    const folder = writeLetters('changed.txt', 'gone.txt', 'same.txt')
    const unblock = await block(page, /./)
    await drop(page, folder)
    await untilWaiting(page)
    await button(page, 'Pause all').click()
    writeFileSync(join(folder, 'changed.txt'), 'the new, longer text')
    rmSync(join(folder, 'gone.txt'))
    await unblock()
    await button(page, 'Resume all').click()
    await headline(page, 'Only 1 of 3 files uploaded')
    expect(await missing(page)).toEqual(['Letters/changed.txt', 'Letters/gone.txt'])
    await button(page, 'Continue Letters').click()
    await headline(page, 'Only 2 of 3 files uploaded')
    const response = await requestFile(node, '/in/Letters/changed.txt')
    expect(await response.text()).toBe('the new, longer text')
  })

  test('an unreadable subfolder is listed, and uploaded once it is readable', async () => {
    const { node, page } = await openFolder()
    const folder = writeLetters('a.txt', 'Locked/b.txt', 'z.txt')
    // Tests may run as root, who can read everything.
    await page.evaluate(() => {
      const { prototype } = Reflect.get(window, 'DataTransferItem') as typeof DataTransferItem
      const { webkitGetAsEntry } = prototype
      prototype.webkitGetAsEntry = function () {
        const entry = webkitGetAsEntry.call(this)
        const folders: FileSystemDirectoryEntry = Object.getPrototypeOf(entry)
        const { createReader } = folders
        folders.createReader = function () {
          if (this.name !== 'Locked') return createReader.call(this)
          return { readEntries: (_, fail) => fail?.(new DOMException('', 'NotReadableError')) }
        }
        return entry
      }
    })
    await drop(page, folder)
    await headline(page, 'Only 2 of 3 files uploaded')
    expect(await missing(page)).toEqual(['Letters/Locked/'])
    await chooseFiles(folder, button(page, 'Continue Letters'))
    await headline(page, '3 files uploaded')
    expect(await filesIn(node, '/in/Letters')).toContain('Locked/b.txt')
  })

  test('with a full quota, the page lists the remaining files, and resumes when there is free space', async () => {
    const { node, page } = await openFolder()
    await node.ok(['quota', 'set', '/in', '1KB'])
    const folder = writeLetters('a.txt')
    writeFileSync(join(folder, 'large.txt'), Buffer.alloc(5_000))
    await drop(page, folder)
    await page.getByText('/in is full').waitFor()
    expect(await missing(page)).toContain('Letters/large.txt')
    await node.ok(['quota', 'set', '/in', '1MB'])
    await button(page, 'Continue Letters').click()
    await headline(page, '2 files uploaded')
  })

  test('a second tab takes over when the first is closed, and a cancelled upload is forgotten', async () => {
    const { node, page } = await openFolder()
    const unblock = await block(page, /b\.txt/)
    await chooseFiles(join(writeLetters('b.txt'), 'b.txt'), button(page, 'Choose files'))
    await untilWaiting(page)
    // A request that is being intercepted gets through when its page closes.
    await button(page, 'Pause all').click()
    const second = await page.context().newPage()
    await second.goto(page.url())
    await second.getByText('Nothing in “in” yet').waitFor()
    expect(await dock(second).count()).toBe(0)
    await page.close()
    await headline(second, 'An earlier upload did not finish')
    await button(second, 'Cancel b.txt').click()

    await drop(second, writeLetters('b.txt'))
    await untilWaiting(second)
    await button(second, 'Cancel all').click()
    await dock(second).waitFor({ state: 'detached' })
    await unblock()
    expect(await reloadAsks(second)).toBe(false)
    await drop(second, join(writeLetters('c.txt'), 'c.txt'))
    await headline(second, '1 file uploaded')
    expect(await filesIn(node, '/in')).toEqual(['Letters/', 'c.txt'])
  })

  test('cancelling a large upload deletes the partial data', async () => {
    const { node, page } = await openFolder()
    const file = join(tempDir(), 'Film.mp4')
    writeFileSync(file, randomBytes(5_000_000))
    await limitUploads(page, 50_000)
    const sending = page.waitForRequest(/\/v1\/uploads$/)
    await drop(page, file)
    const id = /dpsUploadId (\S+)/.exec((await sending).headers()['upload-metadata']!)![1]!
    const address = `${node.api}/v1/uploads/${atob(id)}`
    const status = async () =>
      (await page.request.head(address, { headers: await pageHeaders(page) })).status()
    await page
      .getByRole('img', { name: /^([2-9]|\d\d) %$/ })
      .first()
      .waitFor()
    await button(page, 'Pause all').click()
    await expect.poll(status).toBe(200)
    await button(page, 'Cancel Film.mp4').click()
    await expect.poll(status).toBe(404)
    expect(await filesIn(node, '/in')).toEqual([])
  })

  test("another user who logs in neither sees nor uploads the first user's files", async () => {
    const node = await spawnNode()
    const add = async (name: string): Promise<string> =>
      JSON.parse((await node.ok(['user', 'add', name, '--path', '/in', '--json'])).stdout).password
    const [kim, noor] = [await add('kim'), await add('noor')]
    const { page } = await openPage(`${node.api}/#/in`)
    await logIn(page, 'kim', kim)
    const unblock = await block(page, /diary/)
    await drop(page, join(writeLetters('diary.txt'), 'diary.txt'))
    await untilWaiting(page)
    await page.request.delete(`${node.api}/v1/session`, { headers: await pageHeaders(page) })
    await page.getByText('Your session has ended').waitFor()
    await unblock()
    await logIn(page, 'noor', noor)
    await page.getByTitle('Log out noor').waitFor()
    await drop(page, join(writeLetters('plan.txt'), 'plan.txt'))
    await headline(page, '1 file uploaded')
    expect(await filesIn(node, '/in')).toEqual(['plan.txt'])
    await page.getByTitle('Log out noor').click()
    await logIn(page, 'kim', kim)
    await headline(page, '1 file uploaded')
    expect(await filesIn(node, '/in')).toEqual(['diary.txt', 'plan.txt'])
  })

  test('a guest sees what is missing after a reload, and sends nothing twice', async () => {
    const node = await spawnNode()
    await node.ok(['mkdir', '/in'])
    const link = (await node.ok(['share', '/in', '--upload'])).stdout.trim()
    const { page } = await openPage(link, { isPhone: true })
    const names = ['1', '2', '3', '4', '5', '6'].map((number) => `${number}.txt`)
    const folder = writeLetters(...names)
    const paths = names.map((name) => join(folder, name))
    const unblock = await block(page, /5\.txt/)
    await chooseFiles(paths, button(page, 'choose them'))
    await page.getByText('The connection was lost').waitFor()
    await unblock()
    await page.reload()
    await headline(page, 'An earlier upload did not finish')
    expect(await missing(page)).toEqual(['5.txt', '6.txt'])
    expect(await barriers(page)).toEqual([])
    await chooseFiles(paths, button(page, 'Continue 6 files'))
    await headline(page, '6 files uploaded')
    expect(await filesIn(node, '/in')).toEqual(names)

    // Namesakes in a dropped folder stay distinguishable.
    await dropFiles(page.getByLabel('Add files'), [writeLetters('Ann/1.txt', 'Bob/1.txt')])
    await expect.poll(() => page.getByText('1.txt was uploaded').count()).toBe(2)
    const dropped = ['Letters - Ann - 1.txt', 'Letters - Bob - 1.txt']
    expect(await filesIn(node, '/in')).toEqual([...names, ...dropped])
  })
})
