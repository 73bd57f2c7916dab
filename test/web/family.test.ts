// @module-tag full
/** A family's first day, in Chromium against the single executable. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Page } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { buildExecutable, withExecutable } from '../support/executable.js'
import { spawnNode } from '../support/processes.js'
import { tempDir } from '../support/temp.js'
import { freePort } from '../support/test-cluster.js'
import {
  barriers,
  chooseFiles,
  closeBrowser,
  hasBrowser,
  limitUploads,
  logIn,
  openDrive,
  openPage,
  putFiles,
  reloadAsks,
  requestFile,
  row,
} from './browser.js'

const FILES = 500
const FILE_BYTES = 4_000
/** Slow enough that the upload outlasts each step of the story. */
const BYTES_PER_SECOND = 40_000
const PATIENCE_MS = 120_000

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true })

async function expectNoBarriers(page: Page): Promise<void> {
  expect(await barriers(page)).toEqual([])
}

/** Writes a folder of homework. @returns its path, and the contents by their paths in it */
function writeHomework() {
  const folder = join(tempDir(), 'Homework')
  const contents = new Map<string, string>()
  for (let number = 0; number < FILES; number++) {
    const week = `Week ${number % 5}`
    const path = `${week}/${number % 7 === 0 ? 'Why?' : 'Page'} ${number}.txt`
    contents.set(path, `${number}`.padEnd(FILE_BYTES, '.'))
    mkdirSync(join(folder, week), { recursive: true })
    writeFileSync(join(folder, path), contents.get(path)!)
  }
  return { folder, contents }
}

async function openSettings(page: Page, isPhone: boolean): Promise<void> {
  if (isPhone) await button(page, 'More').click()
  await page.getByRole(isPhone ? 'menuitem' : 'link', { name: 'Settings' }).click()
}

/**
 * Adds the child on the page People, with its own folder and read access to the photos. @returns
 * its password
 */
async function addChild(page: Page): Promise<string> {
  await page.getByLabel('Name').fill('kim')
  const folders = page.getByRole('group', { name: 'Folders', exact: true })
  await folders.getByRole('button', { name: 'Add a folder' }).click()
  await folders.getByLabel('Folder 2', { exact: true }).fill('/photos')
  await expectNoBarriers(page)
  await button(page, 'Invite').click()
  await page.getByRole('heading', { name: 'Send this to kim' }).waitFor()
  return page.getByRole('definition').last().innerText()
}

/** Waits until the upload has sent some more files, and checks that it isn't over. */
async function untilMoreArrive(page: Page): Promise<void> {
  const headline = page.getByRole('region', { name: 'Transfers' }).locator('header b')
  const count = async () => Number(/^(\d+) of 500 files$/.exec(await headline.innerText())?.[1])
  await expect.poll(count, { timeout: PATIENCE_MS }).toBeGreaterThan(0)
  const before = await count()
  await expect.poll(count, { timeout: PATIENCE_MS }).toBeGreaterThan(before + 5)
}

describe.skipIf(!hasBrowser)('a family', () => {
  let executable: string
  beforeAll(async () => {
    executable = await buildExecutable()
  }, 600_000)
  afterAll(closeBrowser)

  test.for(['desktop', 'phone'])(
    'a child uploads 500 files across a reload, a restart and a new login (%s)',
    async (size) => {
      const isPhone = size === 'phone'
      const flags = ['--api', `127.0.0.1:${await freePort()}`]
      const node = await spawnNode({ ...withExecutable(executable), flags })

      // The parent creates an account, and logs in with it in another browser.
      const { page: owner } = await openDrive({ node, isPhone })
      await button(owner, 'Create your account').waitFor()
      await expectNoBarriers(owner)
      await button(owner, 'Create your account').click()
      await owner.getByLabel('Name').fill('Sam')
      await owner.getByLabel('Password, at least').fill('a long password')
      await owner.getByLabel('Confirm password').fill('a long password')
      await expectNoBarriers(owner)
      await button(owner, 'Create account').click()
      await button(owner, 'Create your account').waitFor({ state: 'detached' })
      await owner.close()
      await node.ok(['mkdir', '/photos'])
      await putFiles(node, { '/photos/beach.txt': 'a beach' })
      const { page: parent } = await openPage(node.api, { isPhone })
      await logIn(parent, 'sam', 'a long password')
      await row(parent, 'photos').waitFor()

      // People, Backup and Alerts are on the screen without scrolling.
      await openSettings(parent, isPhone)
      for (const name of ['People', 'Backup', 'Alerts']) {
        const box = await parent.getByRole('link', { name, exact: true }).boundingBox()
        expect(box!.x + box!.width, name).toBeLessThanOrEqual(parent.viewportSize()!.width)
      }
      await parent.getByRole('link', { name: 'People' }).click()
      const password = await addChild(parent)
      await expectNoBarriers(parent)
      await parent.close()

      // The child begins to upload.
      const { folder, contents } = writeHomework()
      const { page, errors } = await openPage(`${node.api}/#/kim`, { isPhone })
      page.setDefaultTimeout(PATIENCE_MS)
      await logIn(page, 'kim', password)
      await limitUploads(page, BYTES_PER_SECOND)
      const uploadFolder = page.getByRole('menuitem', { name: 'Upload a folder' })
      await chooseFiles(folder, button(page, 'Add'), uploadFolder)
      await untilMoreArrive(page)
      expect(await button(page, 'Create your account').count()).toBe(0)

      // After a reload, the page lists the missing files, and continues with them.
      expect(await reloadAsks(page)).toBe(true)
      await page.getByRole('list', { name: 'Missing from Homework' }).getByText('Week').waitFor()
      await expectNoBarriers(page)
      await chooseFiles(folder, button(page, 'Continue Homework'))
      await untilMoreArrive(page)

      // The node restarts.
      await node.stop()
      await button(page, 'Reload').waitFor()
      expect(await row(page, 'Homework').isVisible(), 'what was listed stays').toBe(true)
      await expectNoBarriers(page)
      await node.start()
      await untilMoreArrive(page)

      // The login ends.
      const changed = await node.ok(['user', 'set', 'kim', '--new-password', '--json'])
      await page.getByText('Your uploads will resume when you log in again').waitFor()
      expect(await page.locator('body').innerText()).not.toMatch(/dps-node|token/)
      await expectNoBarriers(page)
      await limitUploads(page, -1)
      await logIn(page, 'kim', JSON.parse(changed.stdout).password)

      await page.getByText('500 files uploaded', { exact: true }).waitFor()
      await expectNoBarriers(page)
      expect((await node.ok(['find', '*.txt', '/kim'])).stdout.match(/.+/g)).toHaveLength(FILES)
      for (const [path, content] of contents) {
        const response = await requestFile(node, `/kim/Homework/${path}`)
        expect(await response.text(), path).toBe(content)
      }
      expect(await reloadAsks(page)).toBe(false)

      // The child can read a photo, but neither the page nor the node lets it change one.
      await page.goto(`${node.api}/#/photos`)
      await page.getByText('This folder is read-only for you').waitFor()
      await row(page, 'beach.txt').waitFor()
      expect(await button(page, 'Add').count()).toBe(0)
      await expectNoBarriers(page)
      if (!isPhone) {
        await row(page, 'beach.txt').click({ button: 'right' })
        const items = await page.getByRole('menuitem').allInnerTexts()
        expect(items.join()).toContain('Download')
        expect(items.join()).not.toMatch(/Rename|Move|Delete/)
      }
      const statuses = await page.evaluate(`Promise.all(['GET', 'PUT', 'DELETE'].map(
        async (method) => (await fetch('/v1/files/photos/beach.txt',
          { method, headers: { 'dps-page-key': localStorage['page-key'] } })).status))`)
      expect(statuses).toEqual([200, 403, 403])
      expect(await (await requestFile(node, '/photos/beach.txt')).text()).toBe('a beach')
      // The browser itself reports each request that fails.
      expect(errors.filter((error) => !/^Failed to load resource/.test(error))).toEqual([])
    },
  )
})
