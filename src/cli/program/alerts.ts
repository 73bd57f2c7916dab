/** Defines the `alerts` subcommands. */
import { Argument } from 'commander'
import type { Build } from './build.js'

/** Registers the `alerts` subcommands, which configure email and webhook notifications. */
export function addAlertCommands({ act, leaf, group }: Build): void {
  const alerts = group(
    'alerts',
    'get notified by email or webhook when something fails',
    'alerts test',
  )
  const add = (usage: string, doc: string, example: string) =>
    leaf(alerts, usage, doc, `alerts ${example}`)
  const code = async () => await import('../cluster/alerts.js')
  act(add('ls', 'show where alerts are sent', 'ls'), async () => (await code()).alertsList)
  act(
    add(
      'mail <address>',
      'send alerts from all nodes to an email address, starting with a test message. Prompts for the mail server, or reads it from stdin, as smtps://NAME:PASSWORD@HOST',
      'mail mira@example.org',
    ).option('--sender <address>', 'the sender address (default: same as the recipient)'),
    async () => (await code()).alertsMail,
  )
  act(
    add(
      'webhook',
      'post alerts from all nodes to a webhook as JSON, starting with a test message. Prompts for the URL, or reads it from stdin',
      'webhook',
    ),
    async () => (await code()).alertsWebhook,
  )
  act(add('test', 'send a test message', 'test'), async () => (await code()).alertsTest)
  act(
    add('rm', 'stop sending alerts by email or webhook', 'rm mail').addArgument(
      new Argument('<kind>').choices(['mail', 'webhook']),
    ),
    async () => (await code()).alertsRemove,
  )
}
