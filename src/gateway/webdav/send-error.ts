/**
 * Sends errors in the format of sabre/dav, the WebDAV server in Nextcloud. Nextcloud apps display
 * the message and match on the exception name.
 */
import { type DpsError, ERROR_CODES } from '../../base/index.js'
import { type HttpCall, sendBytes } from '../http/http.js'
import { escapeXml } from '../http/xml.js'
import { DavError } from './errors.js'
import { dav, documentOf, SABRE, xmlOf } from './xml.js'

const EXCEPTIONS: Readonly<Record<number, string>> = {
  400: 'BadRequest',
  401: 'NotAuthenticated',
  403: 'Forbidden',
  404: 'NotFound',
  405: 'MethodNotAllowed',
  409: 'Conflict',
  412: 'PreconditionFailed',
  423: 'Locked',
  501: 'NotImplemented',
  503: 'ServiceUnavailable',
  507: 'InsufficientStorage',
}

/**
 * Sends an error as a sabre/dav XML document, with the WebDAV status and precondition code if it
 * has them.
 */
export function sendDavError(http: HttpCall, error: DpsError): void {
  const { condition, status = ERROR_CODES[error.code].http } =
    error instanceof DavError ? error : {}
  const exception = ['Sabre', 'DAV', 'Exception', EXCEPTIONS[status] ?? []].flat().join('\\')
  const body = documentOf('error').join(
    xmlOf({ namespace: SABRE, name: 'exception' }, exception) +
      xmlOf({ namespace: SABRE, name: 'message' }, escapeXml(messageOf(error))) +
      (condition === undefined ? '' : dav(condition)),
  )
  askForLogin(http, error)
  sendBytes(http, status, 'application/xml; charset=utf-8', Buffer.from(body))
}

/** Returns an error's message followed by its hint, if it has one. */
export function messageOf({ message, hint }: DpsError): string {
  return hint === undefined ? message : `${message}: ${hint}`
}

/** Adds a Basic authentication challenge to the response if the error is UNAUTHENTICATED. */
export function askForLogin({ response }: HttpCall, { code }: DpsError): void {
  if (code === 'UNAUTHENTICATED')
    response.setHeader('www-authenticate', 'Basic realm="dps-node", charset="UTF-8"')
}
