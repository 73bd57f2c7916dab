/** Sends errors in the form of sabre/dav, the WebDAV server in Nextcloud. Its apps show the message, and compare the exception. */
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

export function messageOf({ message, hint }: DpsError): string {
  return hint === undefined ? message : `${message}: ${hint}`
}

export function askForLogin({ response }: HttpCall, { code }: DpsError): void {
  if (code === 'UNAUTHENTICATED')
    response.setHeader('www-authenticate', 'Basic realm="dps-node", charset="UTF-8"')
}
