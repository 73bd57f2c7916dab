/** Creates and validates the receivers of alerts: a webhook or an email address. */
import { DpsError } from '../base/index.js'
import type { AlertAddresses } from '../healing/index.js'
import { mailReceiver } from './mail.js'
import { isHttpUrl, isMailAddress, isMailServer } from './settings.js'
import { webhookReceiver } from './webhook.js'

/**
 * Maximum total size of the alert addresses, which bounds the size of their record in the cluster
 * state.
 */
const ADDRESSES_BYTES_MAX = 8 * 1024

/** Creates the receiver that delivers alerts by mail or to a webhook. */
export function receiverOf(kind: 'mail' | 'webhook', addresses: AlertAddresses) {
  return kind === 'mail' ? mailReceiver(addresses) : webhookReceiver(addresses.webhook)
}

/**
 * Validates that the addresses describe either a webhook or a mail channel.
 * @throws INVALID_ARGUMENT otherwise. The error message never contains any of the addresses.
 */
export function checkAddresses(addresses: AlertAddresses): void {
  const { webhook, mail, mailServer, mailSender } = addresses
  const ofWebhook = () =>
    (`${mail}${mailServer}${mailSender}` !== '' && 'set either mail or a webhook, not both') ||
    (!isHttpUrl(webhook) && 'the webhook must be a URL like https://example.org/alerts')
  const ofMail = () =>
    (![mail, mailSender || mail].every(isMailAddress) &&
      'an email address must look like mira@example.org') ||
    (!isMailServer(mailServer) &&
      'the mail server must look like smtps://NAME:PASSWORD@mail.example.org; in a password, write / ? # % as %2F %3F %23 %25')
  const problem =
    (Buffer.byteLength(JSON.stringify(addresses)) > ADDRESSES_BYTES_MAX &&
      'the addresses must not exceed 8 KiB in total') ||
    (webhook === '' ? ofMail() : ofWebhook())
  if (problem) throw new DpsError('INVALID_ARGUMENT', problem)
}
