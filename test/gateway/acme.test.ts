/** An order rides out a brief outage of the authority. Whole orders are tested against Pebble. */
import acme from 'acme-client'
import { expect, test, vi } from 'vitest'
import { orderCertificate } from '../../src/gateway/tls/acme.js'
import { cleanUp } from '../support/temp.js'

test('a failed poll or download is retried within the same order', async () => {
  cleanUp(() => void vi.restoreAllMocks())
  const client = acme.Client.prototype
  const [order, outage] = [{ status: 'valid' } as acme.Order, new Error('status 503')]
  vi.spyOn(client, 'createAccount').mockResolvedValue({} as never)
  vi.spyOn(client, 'createOrder').mockResolvedValue(order)
  vi.spyOn(client, 'getAuthorizations').mockResolvedValue([])
  vi.spyOn(client, 'finalizeOrder').mockResolvedValue(order)
  vi.spyOn(client, 'getOrder').mockRejectedValueOnce(outage).mockResolvedValue(order)
  vi.spyOn(client, 'getCertificate').mockRejectedValueOnce(outage).mockResolvedValue('the chain')

  const site = { name: 'drive.example.org', acmeUrl: 'https://127.0.0.1:1/dir' }
  const wanted = { ...site, accountKey: '', onChallenge() {} }
  const { cert } = await orderCertificate(wanted, new AbortController().signal)
  expect(cert).toBe('the chain')
  expect(client.createOrder).toHaveBeenCalledTimes(1)
})
