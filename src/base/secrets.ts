/** Keeps secrets out of logs, traces and reports. */

/** Stands in place of a secret. */
export const HIDDEN = '(hidden)'

/**
 * Secrets that can be recognised by their form: tokens and links (their id stays), invitations, and the name and password in
 * an address.
 */
const SECRET = /(dps_[0-9a-f]+_)[\w-]+|(dps(?:join|device)1)\w+|(:\/\/)[^\s/@"]+(?=@)/g

/** Hides the secrets in a text that may quote a request or a setting, such as the message of an error. */
export function withoutSecrets(text: string): string {
  return text.replace(SECRET, `$1$2$3${HIDDEN}`)
}
