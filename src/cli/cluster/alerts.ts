/**
 * The `alerts` commands. URLs that contain secrets are read from a prompt or stdin, because other
 * users can see command-line arguments.
 */

import type { AlertChannel, Init, SetAlertChannelRequest } from '../../api-protocol/index.js'
import { DpsError, toDpsError } from '../../base/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { EXIT_PARTIAL, usageError } from '../output/errors.js'
import { shown } from '../output/format.js'
import { answerTo } from '../questions.js'

const SET_ONE = 'set up email alerts with: dps-node alerts mail ADDRESS'

async function channelsOf(context: CommandContext): Promise<AlertChannel[]> {
  const { client } = await context.running()
  return (await client.monitor.listAlertChannels({}, { signal: context.signal })).channels
}

/**
 * Runs `alerts ls`: lists the alert channels. Exits with code 3 if a channel has failed to deliver
 * a message.
 */
export const alertsList: CliCommand = async (context) => {
  const channels = await channelsOf(context)
  const rowOf = ({ kind, target, isShared, problem }: AlertChannel) => [
    kind,
    shown(target),
    isShared ? 'all nodes' : 'this node only',
    shown(problem),
  ]
  if (context.json)
    for (const { kind, target, isShared, problem } of channels)
      context.value({ kind, target, shared: isShared, problem: problem || null })
  else context.table(channels.map(rowOf), 1)
  if (channels.length === 0) context.note(`alerts are not set up; ${SET_ONE}`)
  return channels.some(({ problem }) => problem !== '') ? EXIT_PARTIAL : 0
}

/**
 * Runs `alerts mail`: prompts for the SMTP server's URL and sets the cluster's email channel after
 * sending a test message.
 */
export const alertsMail: CliCommand = async (context, [address], { sender = '' }) => {
  await context.running()
  const mailServer = await secret(context, 'the mail server', 'smtps://NAME:PASSWORD@HOST')
  await set(context, 'mail', { mail: String(address), mailSender: String(sender), mailServer })
}

/**
 * Runs `alerts webhook`: prompts for the webhook's URL and sets the cluster's webhook channel after
 * sending a test message.
 */
export const alertsWebhook: CliCommand = async (context) => {
  await context.running()
  await set(context, 'webhook', { webhook: await secret(context, 'the webhook', 'https://…') })
}

async function secret(context: CommandContext, what: string, form: string): Promise<string> {
  const answer = await answerTo(context, `Enter ${what} as ${form} (input is hidden): `, {
    isSecret: true,
  })
  if (answer !== '') return answer
  throw usageError(
    `${what} is required, in the form ${form}`,
    'type it at the prompt, or pass it on stdin',
  )
}

async function set(context: CommandContext, kind: string, request: Init<SetAlertChannelRequest>) {
  const { client } = await context.running()
  await client.monitor.setAlertChannel(request, { signal: context.signal })
  if (context.json) context.value({ event: 'set', kind })
  else context.line('the test message was accepted; all nodes will now send alerts to this address')
}

/**
 * Runs `alerts test`: sends a test message to every channel. Exits with code 3 if any message was
 * not accepted.
 */
export const alertsTest: CliCommand = async (context) => {
  const { client } = await context.running()
  const channels = await channelsOf(context)
  if (channels.length === 0)
    throw new DpsError('NOT_FOUND', 'alerts are not set up', { hint: SET_ONE })
  let exitCode = 0
  for (const { kind, target } of channels) {
    const error = await client.monitor
      .testAlertChannel({ kind }, { signal: context.signal })
      .then(() => undefined, toDpsError)
    context.signal.throwIfAborted()
    if (error) exitCode = EXIT_PARTIAL
    const why = error && [error.message, context.hint(error.hint ?? '')].filter(Boolean).join('; ')
    if (context.json) context.value({ kind, target, problem: why ?? null })
    else context.line(shown(`${target}: ${why ?? 'the test message was accepted'}`))
  }
  return exitCode
}

/** Runs `alerts rm`: removes the cluster's email or webhook channel. */
export const alertsRemove: CliCommand = async (context, [given]) => {
  const { client } = await context.running()
  const kind = given as AlertChannel['kind']
  await client.monitor.removeAlertChannel({ kind }, { signal: context.signal })
  if (context.json) context.value({ event: 'removed', kind })
  else context.line(`removed the cluster's ${kind === 'mail' ? 'email address' : kind}`)
}
