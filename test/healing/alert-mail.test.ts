/** Alerts by mail, with a mail server on this machine. */
import type { AddressInfo } from 'node:net'
import { SMTPServer, type SMTPServerOptions } from 'smtp-server'
import { expect, test } from 'vitest'
import type { AlertMessage } from '../../src/healing/index.js'
import { mailReceiver } from '../../src/node/mail.js'
import { cleanUp } from '../support/temp.js'

const message: AlertMessage = {
  event: 'raised',
  title: 'attic does not answer',
  text: 'attic does not answer.\nWhat to do: start it, or remove it: dps-node node remove attic',
  time: '2026-12-23T09:00:00.000Z',
  cluster: 'R3FR',
  id: 'away/p1',
  code: 'machine-offline',
  level: 'warning',
  message: 'attic does not answer',
  hint: 'start it, or remove it: dps-node node remove attic',
  node: 'p1',
}
const mail = 'mira@example.org'
const { signal } = new AbortController()

/** Accepts mails of `drive` with the password `a b/c`, but none to strangers. */
async function startServer(options: SMTPServerOptions = {}) {
  const mails: { from: string; to: string[]; text: string }[] = []
  const server = new SMTPServer({
    allowInsecureAuth: true,
    hideSTARTTLS: true,
    onAuth: ({ username, password }, _, done) =>
      username === 'drive' && password === 'a b/c'
        ? done(null, { user: username })
        : done(new Error('wrong password')),
    onRcptTo: ({ address }, _, done) =>
      done(address === mail ? null : new Error(`nobody is called ${address}`)),
    onData: (stream, { envelope: { mailFrom, rcptTo } }, done) => {
      const parts: Buffer[] = []
      stream.on('data', (part: Buffer) => parts.push(part))
      stream.on('end', () => {
        const from = mailFrom === false ? '' : mailFrom.address
        const text = Buffer.concat(parts).toString()
        mails.push({ from, to: rcptTo.map(({ address }) => address), text })
        done()
      })
    },
    ...options,
  })
  server.on('error', () => {})
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  cleanUp(() => new Promise<void>((resolve) => server.close(() => resolve())))
  return { mails, host: `127.0.0.1:${(server.server.address() as AddressInfo).port}` }
}

test('mail: an alert is delivered, and so is its resolution', async () => {
  const { mails, host } = await startServer()
  const mailServer = `smtp://drive:a%20b%2Fc@${host}`
  const receiver = mailReceiver({ mail, mailSender: 'drive@example.org', mailServer })
  await receiver.check?.(signal)
  expect(mails).toEqual([])
  await receiver.send(message, signal)
  await receiver.send({ ...message, event: 'cleared', title: `Resolved: ${message.title}` }, signal)
  expect(mails).toMatchObject([
    { from: 'drive@example.org', to: [mail] },
    { from: 'drive@example.org', to: [mail] },
  ])
  const [raised, cleared] = mails.map(({ text }) => text)
  expect(raised).toContain('Subject: attic does not answer\r\n')
  expect(raised).toContain('What to do: start it, or remove it: dps-node node remove attic\r\n')
  expect(cleared).toContain('Subject: Resolved: attic does not answer\r\n')
})

test('mail: failures explain what is wrong', async () => {
  const { mails, host } = await startServer()
  const receiver = (mailServer: string, to = mail) =>
    mailReceiver({ mail: to, mailSender: '', mailServer })
  await expect(receiver('').check?.(signal)).rejects.toThrow('alerts.mail_server is not set')
  await expect(receiver(`smtp://drive:wrong@${host}`).check?.(signal)).rejects.toThrow(
    `${host} rejected the login: 535 wrong password`,
  )
  await expect(receiver(`smtp://${host}`).send(message, signal)).rejects.toThrow(
    `${host} rejected the email: 530`,
  )
  const toStranger = receiver(`smtp://drive:a%20b%2Fc@${host}`, 'noor@example.org')
  await expect(toStranger.send(message, signal)).rejects.toThrow(
    `${host} rejected the email: 550 nobody is called noor@example.org`,
  )
  await expect(receiver(`smtps://drive:a%20b%2Fc@${host}`).check?.(signal)).rejects.toThrow(
    `can't send mail through ${host}: `,
  )
  expect(mails).toEqual([])
})
