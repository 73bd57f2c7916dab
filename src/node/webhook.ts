/**
 * Sends alerts to a webhook as JSON. Each request also has the headers with which ntfy shows it as a
 * readable notification (https://docs.ntfy.sh/publish/). Other receivers ignore them.
 */
import type { AlertMessage, AlertReceiver } from '../healing/index.js'
import { postJson } from './post-json.js'

/** The query parameters with which a URL may set the same things. A header would override them. */
const PARAMETERS = {
  title: ['x-title', 'title', 't'],
  priority: ['x-priority', 'priority', 'prio', 'p'],
  text: ['x-template', 'template', 'tpl', 'x-message', 'message', 'm'],
}
/** ntfy's priorities. A low one makes no sound, and an urgent one vibrates at length. */
const PRIORITY = { low: '2', default: '3', urgent: '5' }

/** Creates an alert receiver that posts each alert to the URL. */
export function webhookReceiver(url: string): AlertReceiver & { title: string } {
  const { host, searchParams } = new URL(url)
  const isFree = (names: string[]) => !names.some((name) => searchParams.has(name))
  const headersOf = (message: AlertMessage) => ({
    ...(isFree(PARAMETERS.title) && { 'x-title': titleHeader(message.title) }),
    ...(isFree(PARAMETERS.priority) && { 'x-priority': priorityOf(message) }),
    // Versions before 2.10 have no templates, and show the whole JSON.
    ...(isFree(PARAMETERS.text) && { 'x-template': 'yes', 'x-message': '{{.text}}' }),
  })
  return {
    setting: 'alerts.webhook',
    // Only the host is shown, because the rest of the URL is often a secret.
    title: host,
    send: (message, signal) =>
      postJson(url, JSON.stringify(message), signal, 'the webhook', headersOf(message)),
  }
}

function priorityOf({ event, level }: AlertMessage): string {
  if (event === 'cleared') return PRIORITY.low
  return level === 'critical' ? PRIORITY.urgent : PRIORITY.default
}

/** Encodes a title as in RFC 2047 unless it is ASCII. ntfy would take `{{` for a template. */
function titleHeader(title: string): string {
  const text = title.replace(/\{(?=\{)/g, '{ ')
  return /^[ -~]*$/.test(text) ? text : `=?UTF-8?B?${Buffer.from(text).toString('base64')}?=`
}
