/** What a webhook receives besides the JSON, and the subjects of notifications. */
import { expect, test } from 'vitest'
import type { AlertMessage } from '../../src/healing/index.js'
import { type Alert, NEVER, PROBLEM_KINDS, subjectOf } from '../../src/health/index.js'
import { webhookReceiver } from '../../src/node/webhook.js'
import { recordingWebhook } from '../support/problems.js'

const PEER = '12D3KooWRm8J3iL796zPFi2EtGGtUJn58AG67gcqzMFHZnnsTzqD'

test('webhook: has the headers of ntfy, except for what the URL sets itself', async () => {
  const { url, headers } = await recordingWebhook()
  const send = (query: string, message: Partial<AlertMessage>) =>
    webhookReceiver(url + query).send(message as AlertMessage, new AbortController().signal)
  await send('', { event: 'raised', level: 'critical', title: 'nas is {{{off' })
  await send('', { event: 'cleared', level: 'critical', title: 'Küche' })
  await send('?tpl=yes&m={{.hint}}&p=1', { event: 'raised', level: 'warning', title: 'a' })
  expect(headers).toMatchObject([
    { 'x-title': 'nas is { { {off', 'x-priority': '5', 'x-message': '{{.text}}' },
    { 'x-title': '=?UTF-8?B?S8O8Y2hl?=', 'x-priority': '2' },
    { 'content-type': 'application/json' },
  ])
  expect(Object.keys(headers[2]!).filter((name) => name.startsWith('x-'))).toEqual(['x-title'])
})

test('subject: is a short message, and otherwise a title that is neither cut nor has a hash', () => {
  const subject = (code: string, message: string, machine?: string) =>
    subjectOf({ code, message } as Alert, machine)
  expect(subject('machine-offline', 'attic is offline', 'attic')).toBe('attic is offline')
  expect(subject('machine-offline', `${PEER} is off`, PEER)).toBe('The machine is offline')
  expect(subject('of-a-newer-version', PEER, 'nas')).toBe('nas: The drive needs attention')
  for (const [code, { delayMs }] of PROBLEM_KINDS)
    if (delayMs !== NEVER) expect(subject(code, PEER, 'nas'), code).toMatch(/^nas: [^…`]+$/)
})
