// @module-tag full
/** The web app as a paired device serves it, with a real node behind it. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Page } from 'playwright-core'
import { afterAll, expect, test } from 'vitest'
import { pairDevice } from '../support/devices.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { tempDir } from '../support/temp.js'
import { freePort } from '../support/test-cluster.js'
import {
  barriers,
  closeBrowser,
  dropFiles,
  hasBrowser,
  openPage,
  putFiles,
  row,
} from './browser.js'
import { append, closeEditor, edit, save, stored } from './editing.js'

afterAll(closeBrowser)

async function openOnDevice(node: TestNode, invite: string[] = []) {
  const laptop = await pairDevice(node, { invite })
  await laptop.start()
  return await openPage((await laptop.ok(['web', '--print'])).stdout.trim())
}

async function visit(page: Page, link: string, text: string): Promise<void> {
  await page.getByRole('link', { name: link, exact: true }).click()
  await page.getByText(text).first().waitFor()
}

test.skipIf(!hasBrowser)(
  'a device shows the drive, follows it through an outage, and ends with its removal',
  async () => {
    const node = await spawnNode({ listen: `/ip4/127.0.0.1/tcp/${await freePort()}` })
    await putFiles(node, { '/plan.txt': 'the plan' })
    const { page, errors } = await openOnDevice(node)
    await row(page, 'plan.txt').waitFor()
    await page.getByText('Your files are stored on the drive’s machine only').waitFor()
    await putFiles(node, { '/later.txt': 'later' })
    await row(page, 'later.txt').waitFor()
    await edit(page, 'later.txt')
    await append(page, ' on')
    await save(page)
    expect(`${await stored(node, '/later.txt')}`).toBe('later on')
    await closeEditor(page)
    const path = join(tempDir(), 'film.bin')
    writeFileSync(path, Buffer.alloc(40 * 1024 * 1024, 'film'))
    await dropFiles(row(page, 'plan.txt'), [path])
    await row(page, 'film.bin').waitFor()
    await page
      .getByText(/uploaded/i)
      .first()
      .waitFor()
    await row(page, 'film.bin').click()
    const download = page.waitForEvent('download')
    await page.getByText('Download', { exact: true }).first().click()
    expect(readFileSync(await (await download).path()).equals(readFileSync(path))).toBe(true)

    // A device has no user, like the owner, but must not be offered the owner's actions.
    await page.getByRole('button', { name: 'Share' }).first().click()
    await page.getByText('The drive has no address that other people').waitFor()
    expect(
      await page.getByRole('button', { name: /Allow network access|Create a link/ }).count(),
    ).toBe(0)
    await page.getByRole('button', { name: 'Close' }).last().click()
    await visit(page, 'Account', 'Editor of everything')
    expect(await barriers(page)).toEqual([])
    await visit(page, 'Devices', 'laptop')
    await visit(page, 'Links', 'This device has created no links')
    await page.goto(new URL('/#/', page.url()).href)
    expect(errors.filter((error) => !/404/.test(error))).toEqual([])

    await node.stop()
    await page.getByText('The drive is not responding.').waitFor()
    expect(await row(page, 'plan.txt').count()).toBe(1)
    await page.reload()
    await page.getByText('This computer may be offline').waitFor()
    await node.start()
    await page.getByRole('button', { name: 'Try again' }).click()
    await row(page, 'plan.txt').waitFor()

    await node.ok(['device', 'rm', 'laptop'])
    await page.getByText('To log in, run this on this computer').waitFor()
    expect(await page.getByLabel('Password').count()).toBe(0)
  },
)

test.skipIf(!hasBrowser)(
  "a user's device uploads as that user, and a read-only one offers no changes",
  async () => {
    const node = await spawnNode()
    await node.ok(['user', 'add', 'mira', '--path', '/docs'])
    await putFiles(node, { '/docs/plan.txt': 'the plan' })
    const writer = await openOnDevice(node, ['--user', 'mira'])
    await writer.page.goto(new URL('/#/docs', writer.page.url()).href)
    const path = join(tempDir(), 'new.txt')
    writeFileSync(path, 'new')
    await dropFiles(row(writer.page, 'plan.txt'), [path])
    await row(writer.page, 'new.txt').waitFor()
    await writer.page
      .getByText(/uploaded/i)
      .first()
      .waitFor()
    expect((await node.ok(['cat', '/docs/new.txt'])).stdout).toBe('new')
    expect(writer.errors).toEqual([])
    await writer.page.getByRole('button', { name: 'Log out' }).click()
    await writer.page.getByText('To log in, run this on this computer').waitFor()

    const { page, errors } = await openOnDevice(node, [
      '--read-only',
      '--name',
      'tv',
      '--path',
      '/',
    ])
    await row(page, 'docs').click()
    await page.getByRole('complementary').getByRole('heading', { name: 'docs' }).waitFor()
    expect(await page.getByRole('button', { name: 'Share' }).count()).toBe(0)
    await visit(page, 'Devices', 'Viewer of everything')
    expect(await page.getByRole('button', { name: /^(Add a device|Remove)/ }).count()).toBe(0)
    expect(errors.filter((error) => !/404/.test(error))).toEqual([])
  },
)
