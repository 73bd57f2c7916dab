// @module-tag full
/** Devices and sync conflicts in the web app, with a real node behind it. */
import { afterAll, expect, test } from 'vitest'
import { DeviceLink } from '../../src/paired-device/link.js'
import { joinCluster } from '../../src/paired-device/pairing.js'
import { cleanUp, tempDir } from '../support/temp.js'
import { barriers, closeBrowser, hasBrowser, openDrive, openPage, putFiles } from './browser.js'

afterAll(closeBrowser)

test.skipIf(!hasBrowser)('a user adds a device, sees its conflicts, and removes it', async () => {
  const { node, page: owners } = await openDrive()
  await node.ok(['mkdir', '-p', '/docs/old (conflict, nas, 2026-12-26)'])
  const added = await node.ok(['user', 'add', 'mira', '--path', '/docs', '--json'])
  await node.ok(['device', 'invite', '--name', 'foreign', '--path', '/'])
  const conflicts = [
    'plan (conflict, laptop, 2026-12-26).txt',
    'a (conflict, b.c, 2026-12-26, 2).gz',
  ]
  const others = ['/docs/war (conflict, history).txt', '/x (conflict, laptop, 2026-12-26).txt']
  const paths = [...conflicts.map((name) => `/docs/${name}`), ...others]
  await putFiles(node, Object.fromEntries(paths.map((path) => [path, 'text'])))

  const { page, errors } = await openPage(node.api)
  await page.getByLabel('Name').fill('mira')
  await page.getByLabel('Password').fill(JSON.parse(added.stdout).password)
  await page.getByRole('button', { name: 'Log in' }).click()
  await page.getByRole('link', { name: 'Devices' }).click()
  await page.getByText('No devices yet').waitFor()
  await page.getByRole('button', { name: 'Add a device' }).click()
  await page.getByLabel('Name').fill('laptop')
  await page.getByRole('button', { name: 'Show the command' }).click()
  const command = await page.getByText('dps-node device join').innerText()
  await page.getByText(/^If that machine does not have dps-node yet.*: npm run package$/).waitFor()
  const dataDir = tempDir()
  await joinCluster(dataDir, command.split(' ').at(-1)!, { defaultName: 'host' })
  await page.getByRole('heading', { name: 'laptop has joined' }).waitFor()
  await page.getByRole('button', { name: 'Close' }).click()

  const link = DeviceLink.open(dataDir)
  cleanUp(() => link.close())
  const { devices, access } = link.client()
  await devices.reportDevice({ pairs: [{ path: '/docs', state: 'asking', conflicts: 3 }] })
  await page.getByText('Needs your decision', { exact: true }).waitFor()
  expect(await barriers(page)).toEqual([])
  await owners.getByRole('link', { name: 'Devices' }).click()
  await owners.getByText('Belongs to mira').waitFor()
  await owners.getByText('foreign').waitFor()

  await page.getByRole('link', { name: '3 conflicts' }).click()
  const compare = page.getByRole('button', { name: /^Compare/ })
  for (const name of ['plan.txt', 'a.gz', 'old'])
    await page.getByRole('button', { name: `Compare ${name}` }).waitFor()
  expect(await compare.count()).toBe(3)

  await page.getByRole('link', { name: 'Devices' }).click()
  await page.getByRole('button', { name: 'Remove laptop' }).click()
  await page.getByRole('dialog').getByRole('button', { name: 'Remove laptop' }).click()
  await page.getByText('No devices yet').waitFor()
  await expect(access.whoAmI({})).rejects.toThrow('this device was removed')
  expect(errors.filter((error) => !/401/.test(error))).toEqual([])
})
