/** Redacts secrets from logs, traces and reports. */

/** Placeholder that replaces a redacted secret. */
export const HIDDEN = '(hidden)'

/**
 * Matches the secrets that have a recognizable format: tokens and links (whose ID is kept),
 * invitations, and the user name and password in a URL.
 */
const SECRET = /(dps_[0-9a-f]+_)[\w-]+|(dps(?:join|device)1)\w+|(:\/\/)[^\s/@"]+(?=@)/g

/** Redacts secrets from text that may quote a request or a setting, such as an error message. */
export function redactSecrets(text: string): string {
  return text.replace(SECRET, `$1$2$3${HIDDEN}`)
}
