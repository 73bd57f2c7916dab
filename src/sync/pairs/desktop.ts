/**
 * Shows desktop notifications using the system's own command. The text is untrusted, because it may
 * contain malicious file names.
 */
import { execFile } from 'node:child_process'
import type { AbortOptions } from '../../base/index.js'

export interface DesktopNotification {
  title: string
  lines: readonly string[]
}

const LINE_CHARS_MAX = 200
const TIMEOUT_MS = 15_000

/**
 * Application id of PowerShell, which is used because Windows only shows toasts from registered
 * programs.
 */
const WINDOWS_APP =
  '{1AC14E77-02E7-4E5D-B744-2EB1AE5198B7}\\WindowsPowerShell\\v1.0\\powershell.exe'
const WINDOWS_SCRIPT = [
  '$manager = [Windows.UI.Notifications.ToastNotificationManager, Windows.UI.Notifications, ContentType = WindowsRuntime]',
  "$toast = $manager::GetTemplateContent('ToastText02')",
  "$texts = $toast.GetElementsByTagName('text')",
  '$texts.Item(0).InnerText = $env:DPS_TOAST_TITLE',
  '$texts.Item(1).InnerText = $env:DPS_TOAST_BODY',
  `$manager::CreateToastNotifier('${WINDOWS_APP}').Show([Windows.UI.Notifications.ToastNotification]::new($toast))`,
].join('; ')

/**
 * Returns the command that shows a notification on the given platform. The text is passed so that
 * it cannot be interpreted as a script, an option or markup.
 */
export function notificationCommand(
  { title, lines }: DesktopNotification,
  platform: NodeJS.Platform,
): { program: string; args: string[]; env?: Record<string, string> } {
  const body = lines.map(plainLine).join('\n')
  if (platform === 'darwin') {
    const show = 'display notification (item 2 of argv) with title (item 1 of argv)'
    const script = ['on run argv', show, 'end run'].flatMap((line) => ['-e', line])
    return { program: 'osascript', args: [...script, '--', title, body] }
  }
  if (platform === 'win32') {
    const args = ['-NoProfile', '-NonInteractive', '-Command', WINDOWS_SCRIPT]
    return {
      program: 'powershell.exe',
      args,
      env: { DPS_TOAST_TITLE: title, DPS_TOAST_BODY: body },
    }
  }
  // notify-send expands backslashes in the body, and the desktop interprets the body as markup.
  const escapes: Record<string, string> = { '&': '&amp;', '<': '&lt;', '>': '&gt;', '\\': '\\\\' }
  const escaped = body.replace(/[&<>\\]/g, (char) => escapes[char]!)
  return { program: 'notify-send', args: ['--app-name=dps-node', '--', title, escaped] }
}

/**
 * Shows a desktop notification. Never rejects.
 * @returns false if it could not be shown, for example on a computer without a desktop
 */
export function notifyDesktop(
  notification: DesktopNotification,
  { signal }: AbortOptions = {},
): Promise<boolean> {
  const { program, args, env } = notificationCommand(notification, process.platform)
  const options = {
    env: { ...process.env, ...env },
    timeout: TIMEOUT_MS,
    windowsHide: true,
    signal,
  }
  return new Promise<boolean>((resolve) => {
    execFile(program, args, options, (error) => resolve(error === null))
  }).catch(() => false)
}

/**
 * Truncates a line, and replaces the control characters that could start a new line or change the
 * text direction.
 */
function plainLine(line: string): string {
  const chars = [...line.replace(/[\p{Cc}\p{Cs}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu, '?')]
  return chars.length > LINE_CHARS_MAX
    ? `${chars.slice(0, LINE_CHARS_MAX).join('')}…`
    : chars.join('')
}
