// @module-tag full
/** The web app protects the disks of one machine, and shows a server with a spare as healthy. */
import { readdirSync } from 'node:fs'
import { afterAll, expect, test } from 'vitest'
import { MIB } from '../support/data.js'
import { invite, startMachine, untilStatus } from '../support/household.js'
import { hasLoopDisks, LoopDisk } from '../support/loop-disk.js'
import { closeBrowser, hasBrowser, openDrive, putFiles } from './browser.js'

afterAll(closeBrowser)

test.skipIf(!hasBrowser || !hasLoopDisks())(
  'one step protects the disks, and the overview is green while the spare is off',
  { timeout: 300_000 },
  async () => {
    const folders = [1, 2].map(() => new LoopDisk(800 * MIB).folder)
    const node = await startMachine('server')
    await putFiles(node, { '/plan.txt': 'text' })
    const { page } = await openDrive({ node })
    page.setDefaultTimeout(120_000)
    await page.evaluate("location.hash = '#system'")
    await page.getByRole('button', { name: 'Protect the disks' }).click()
    await page.getByLabel('Folders (one per line)').fill(folders.join('\n'))
    await page.getByRole('button', { name: 'Continue' }).click()
    await page.getByText(/The capacity for files changes from .+ to about /).waitFor()
    expect(folders.flatMap((folder) => readdirSync(folder))).toEqual([])
    await page.getByRole('button', { name: 'Protect', exact: true }).click()
    await page.getByText('The disks are set up.').waitFor()
    await page.keyboard.press('Escape')
    await page.getByText('Your files can survive the loss of one disk.').waitFor()

    const desktop = await startMachine('desktop')
    await desktop.ok(['cluster', 'join', await invite(node)])
    await untilStatus(node, /desktop keeps a spare copy, complete as of/)
    await desktop.kill()
    await page
      .getByText(/desktop keeps a spare copy, complete as of/)
      .first()
      .waitFor()
    await page.getByText('1 of 2 nodes offline.').waitFor()
    expect(await page.locator('body').innerText()).not.toMatch(/only one node|server-disk/)
  },
)
