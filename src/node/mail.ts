/** Sends alerts by email through an SMTP server that the user has configured. */
import { unescape as decoded } from 'node:querystring'
import { DpsError } from '../base/index.js'
import type { AlertMessage, AlertReceiver } from '../healing/index.js'
import { isLoopback } from '../parsing/index.js'

export interface MailSettings {
  /** Email address of the recipient. */
  mail: string
  /** Email address of the sender. If empty, the recipient's address is used. */
  mailSender: string
  /**
   * URL of the server, starting with `smtp://` or `smtps://`. It includes a user name and password
   * if the server requires them.
   */
  mailServer: string
}

const TIMEOUT_MS = 10_000
const SERVER_HINT =
  'set it with: dps-node config set alerts.mail_server smtps://NAME:PASSWORD@mail.example.org'

/** Creates an alert receiver that sends each alert as an email. */
export function mailReceiver({
  mail,
  mailSender,
  mailServer,
}: MailSettings): Required<AlertReceiver> {
  const open = async () => {
    if (mailServer === '') {
      throw new DpsError('FAILED_PRECONDITION', 'alerts.mail_server is not set', {
        hint: SERVER_HINT,
      })
    }
    return await openTransport(new URL(mailServer))
  }
  const translated = (error: unknown) => mailError(error as MailFailure, new URL(mailServer).host)
  return {
    setting: 'alerts.mail',
    title: mail,
    check: async () => {
      const transport = await open()
      await transport.verify().catch((error) => {
        throw translated(error)
      })
    },
    send: async (message, signal) => {
      const transport = await open()
      const from = { name: 'dps-node', address: mailSender || mail }
      await transport.sendMail({ from, to: mail, ...mailText(message), signal }).catch((error) => {
        signal.throwIfAborted()
        throw translated(error)
      })
    },
  }
}

/** Creates an SMTP transport. Each email uses a new connection, because alerts are rare. */
async function openTransport(server: URL) {
  const { createTransport } = await import('nodemailer')
  const { protocol, hostname, port, username, password } = server
  const host = hostname.replace(/^\[|\]$/g, '')
  const isHere = host === 'localhost' || isLoopback(host)
  return createTransport({
    host,
    secure: protocol === 'smtps:',
    ...(port !== '' && { port: Number(port) }),
    ...(username !== '' && {
      auth: { user: decoded(username), pass: decoded(password) },
      // The password must never cross the network unencrypted.
      requireTLS: !isHere,
    }),
    connectionTimeout: TIMEOUT_MS,
    greetingTimeout: TIMEOUT_MS,
    socketTimeout: TIMEOUT_MS,
  })
}

function mailText({ title, text, level, time, cluster }: AlertMessage) {
  const lines = [text, '', `Time:    ${time}`, `Level:   ${level}`, `Cluster: ${cluster}`]
  return { subject: title, text: `${lines.join('\n')}\n` }
}

interface MailFailure {
  code?: string
  message: string
  /** The response from the mail server. */
  response?: string
  /** Set by OpenSSL for TLS errors, along with `reason`. */
  library?: string
  reason?: string
}

function mailError(cause: MailFailure, host: string): DpsError {
  const { code, message, response = message, library, reason } = cause
  if (code === 'EAUTH' || code === 'ENOAUTH') {
    return new DpsError('UNAVAILABLE', `${host} rejected the login: ${response}`, {
      hint: 'check the user name and password. Many providers require an app password',
      cause,
    })
  }
  if (code === 'EENVELOPE' || code === 'EMESSAGE') {
    return new DpsError('UNAVAILABLE', `${host} rejected the email: ${response}`, {
      hint: 'check the recipient and sender addresses, and whether the server requires a login',
      cause,
    })
  }
  // OpenSSL's own message is not shown, because it lists source files.
  const why = library === undefined ? message : `the TLS connection failed on this port (${reason})`
  return new DpsError('UNAVAILABLE', `can't send mail through ${host}: ${why}`, {
    hint: "check the server's name, port and encryption, and whether this machine can reach it",
    cause,
  })
}
