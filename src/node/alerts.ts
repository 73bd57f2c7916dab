/** The receivers of alerts: a webhook, and mail. */
import { DpsError } from '../base/index.js'
import type { AlertAddresses } from '../healing/index.js'
import { mailReceiver } from './mail.js'
import { postJson } from './post-json.js'
import { isHttpUrl, isMailAddress, isMailServer } from './settings.js'

/** Limits the record of the cluster. */
const ADDRESSES_BYTES_MAX = 8 * 1024

export function receiverOf(kind: 'mail' | 'webhook', addresses: AlertAddresses) {
  if (kind === 'mail') return mailReceiver(addresses)
  const { webhook } = addresses
  return {
    setting: 'alerts.webhook',
    // The rest of the address is often the secret.
    title: new URL(webhook).host,
    send: (message: object, signal: AbortSignal) =>
      postJson(webhook, JSON.stringify(message), signal, 'the webhook'),
  }
}

/** Accepts either a webhook or the addresses for mail. @throws INVALID_ARGUMENT, whose message contains none of them */
export function checkAddresses(addresses: AlertAddresses): void {
  const { webhook, mail, mailServer, mailSender } = addresses
  const ofWebhook = () =>
    (`${mail}${mailServer}${mailSender}` !== '' && 'set either mail or a webhook, not both') ||
    (!isHttpUrl(webhook) && 'the webhook must be an address like https://example.org/alerts')
  const ofMail = () =>
    (![mail, mailSender || mail].every(isMailAddress) &&
      'a mail address must be like mira@example.org') ||
    (!isMailServer(mailServer) &&
      'the mail server must be like smtps://NAME:PASSWORD@mail.example.org; in a password, write / ? # % as %2F %3F %23 %25')
  const problem =
    (Buffer.byteLength(JSON.stringify(addresses)) > ADDRESSES_BYTES_MAX &&
      'the addresses can have at most 8 KiB') ||
    (webhook === '' ? ofMail() : ofWebhook())
  if (problem) throw new DpsError('INVALID_ARGUMENT', problem)
}
