// @module-tag full
/** Public buckets in the web app, with a real node behind it. */
import { afterAll, expect, test } from 'vitest'
import { S3Client } from '../support/s3-client.js'
import { barriers, closeBrowser, hasBrowser, openDrive, putFiles, row } from './browser.js'

afterAll(closeBrowser)

test.skipIf(!hasBrowser)(
  'the drive shows what is public, and an admin revokes public access',
  async () => {
    const { node, page } = await openDrive()
    await node.ok(['mkdir', '/site'])
    await putFiles(node, { '/site/open.txt': 'a', '/site/secret.txt': 'b' })
    const key = JSON.parse((await node.ok(['s3', 'key', 'create', '--json'])).stdout)
    const s3 = new S3Client({
      endpoint: node.api,
      id: key.accessKeyId,
      secret: key.secretAccessKey,
    })
    const Resource = 'arn:aws:s3:::site/open*'
    const Statement = { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource }
    await s3.send('PUT', '/site?policy', { body: JSON.stringify({ Statement }) })
    expect((await node.ok(['status'])).stdout).toContain('Public     /site: anyone can read open*')

    await page.reload()
    const mark = (name: string) => row(page, name).getByRole('img', { name: 'Public' })
    await mark('site').waitFor()
    await row(page, 'site').dblclick()
    await mark('open.txt').waitFor()
    expect(await mark('secret.txt').count()).toBe(0)
    await row(page, 'open.txt').click()
    await page.getByText('Anyone can read this file.').waitFor()
    expect(await barriers(page)).toEqual([])
    await page.getByRole('link', { name: 'Links' }).click()
    await page.getByText('Public S3 bucket.').waitFor()
    await page.getByRole('button', { name: 'Make “site” private' }).click()
    await page.getByText('Nothing is shared with guests').waitFor()
    expect((await fetch(`${node.api}/site/open.txt`)).status).toBe(403)
  },
)
