/** Defines the `alerts` subcommands. */
import { Argument } from 'commander'
import type { Build } from './build.js'

/** Registers the `alerts` subcommands, which configure email and webhook notifications. */
export function addAlertCommands({ act, leaf, group }: Build): void {
  const alerts = group('alerts', 'get a mail or a webhook when something fails', 'alerts test')
  const add = (usage: string, doc: string, example: string) =>
    leaf(alerts, usage, doc, `alerts ${example}`)
  const code = async () => await import('../cluster/alerts.js')
  act(add('ls', 'show where alerts go', 'ls'), async () => (await code()).alertsList)
  act(
    add(
      'mail <address>',
      'send a test mail, and from then on the alerts of all nodes. The server is asked for, or read from stdin, as smtps://NAME:PASSWORD@HOST',
      'mail mira@example.org',
    ).option('--sender <address>', 'the address that the mails come from (default: the same)'),
    async () => (await code()).alertsMail,
  )
  act(
    add(
      'webhook',
      'post a test message as JSON, and from then on the alerts of all nodes. The address is asked for, or read from stdin',
      'webhook',
    ),
    async () => (await code()).alertsWebhook,
  )
  act(add('test', 'send a test message', 'test'), async () => (await code()).alertsTest)
  act(
    add('rm', 'stop the mails or the webhook', 'rm mail').addArgument(
      new Argument('<kind>').choices(['mail', 'webhook']),
    ),
    async () => (await code()).alertsRemove,
  )
}
