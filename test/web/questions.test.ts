// @module-tag full
/**
 * A mass change on a real device reaches its desktop and the node, and is answered in the web app.
 */
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { randomBytes } from '../support/data.js'
import { pairDevice } from '../support/devices.js'
import { eventually, tempDir } from '../support/temp.js'
import { barriers, closeBrowser, hasBrowser, openDrive, putFiles } from './browser.js'

afterAll(closeBrowser)

test.skipIf(!hasBrowser)('a user answers once, even for a computer that is off', async () => {
  const { node, page, errors } = await openDrive()
  const names = Array.from({ length: 30 }, (_, at) => `chapter ${at}.md`)
  const paths = ['a', 'b'].flatMap((folder) => names.map((name) => `/thesis/${folder}/${name}`))
  await node.ok(['mkdir', '-p', '/thesis/a', '/thesis/b'])
  await putFiles(node, Object.fromEntries(paths.map((path) => [path, path])))
  const [bin, here, there] = [tempDir(), tempDir(), tempDir()]
  const told = join(bin, 'told')
  writeFileSync(join(bin, 'notify-send'), `#!/bin/sh\necho "$*" >>${told}\n`, { mode: 0o755 })
  const laptop = await pairDevice(node, { env: { PATH: bin + delimiter + process.env.PATH } })
  const desktop = await pairDevice(node, { name: 'desktop' })
  for (const [device, folder] of [
    [laptop, here],
    [desktop, there],
  ] as const) {
    await device.ok(['sync', 'add', folder, '/thesis'])
    await device.ok(['sync', 'run'])
  }
  rmSync(join(here, 'a'), { recursive: true })
  await laptop.start()
  await page.goto(`${node.api}/#devices`)
  await page.getByText('Sync would remove 30 files in the drive.').waitFor()
  await eventually(
    'the notification',
    () => existsSync(told) && /is waiting for your answer/.test(readFileSync(told, 'utf8')),
  )
  expect((await laptop.run(['sync', 'status'])).code).toBe(1)
  expect((await node.ok(['status'])).stdout).toMatch(
    /Health +sync needs attention\n +sync +Sync on laptop is waiting/,
  )
  await page.getByRole('button', { name: 'Review changes for laptop' }).click()
  await page.getByRole('list', { name: 'Changes' }).getByText('/thesis/a/chapter 7.md').waitFor()
  expect(await page.getByText('encrypted.').count()).toBe(0)
  await page.getByRole('button', { name: 'Remove 30 files' }).click()
  await page.getByText('Up to date', { exact: true }).waitFor()
  await desktop.ok(['sync', 'run'])
  expect(readdirSync(there).sort()).toEqual(['.dps-sync', 'b'])

  // The answer doesn't cover these. This computer has no daemon.
  for (const [at, name] of names.entries()) {
    rmSync(join(there, 'b', name))
    writeFileSync(join(there, 'b', `${name}.locked`), randomBytes(4000, at + 1))
  }
  expect((await desktop.run(['sync', 'run'])).code).toBe(1)
  await page.getByRole('button', { name: 'Review changes for desktop' }).click()
  await page.getByText('At least 30 files look encrypted. If this is ransomware').waitFor()
  expect(await barriers(page)).toEqual([])
  await page.getByRole('button', { name: 'Keep the files' }).click()
  await page.getByText('Your computers will keep these files').waitFor()
  await desktop.ok(['sync', 'run'])
  expect(readdirSync(join(there, 'b'))).toEqual(expect.arrayContaining(names))
  await expect.poll(async () => (await node.ok(['status'])).stdout).toMatch(/Health +ok\n/)
  expect(errors).toEqual([])
})
