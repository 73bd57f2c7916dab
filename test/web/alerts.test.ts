// @module-tag full
/** Setting up alerts in the web app, with a real node behind it. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { afterAll, expect, test } from 'vitest'
import { cleanUp } from '../support/temp.js'
import { barriers, closeBrowser, hasBrowser, openDrive, putFiles } from './browser.js'

afterAll(closeBrowser)

test.skipIf(!hasBrowser)(
  'a webhook is saved only after it has accepted a test message',
  async () => {
    const paths: string[] = []
    const webhook = createServer(({ url }, response) => {
      paths.push(url!)
      response.writeHead(url === '/right' ? 204 : 404).end()
    }).listen(0, '127.0.0.1')
    cleanUp(() => void webhook.close())
    await once(webhook, 'listening')
    const { port } = webhook.address() as AddressInfo
    const { node, page } = await openDrive()
    await putFiles(node, { '/house.txt': 'a house' })
    const save = async (path: string) => {
      await page.getByText('To a webhook').click()
      await page.getByLabel('Webhook URL').fill(`http://127.0.0.1:${port}${path}`)
      await page.getByRole('button', { name: 'Test and save' }).click()
    }
    await page.getByRole('link', { name: 'Settings' }).click()
    await page.getByRole('link', { name: 'Alerts', exact: true }).click()
    await save('/wrong')
    await page.getByRole('alert').getByText(/404/).waitFor()
    expect(await barriers(page)).toEqual([])
    // The form shows only while nothing is saved.
    await page.reload()
    await save('/right')
    await page.getByRole('button', { name: 'Send a test message' }).click()
    await page.getByText('Test message sent').waitFor()
    expect(paths).toEqual(['/wrong', '/right', '/right'])
  },
)
