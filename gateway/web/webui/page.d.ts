// The types that the page's own modules share. Those of the broker's answers are in shapes.d.ts.

/** What an element may contain. False, null, undefined and the empty text stand for nothing. */
type Child = Node | string | number | false | null | undefined | Child[]

/** An element's attributes, and the handlers of its events. */
type Attributes = { [name: string]: string | number | boolean | undefined | Handler }
// biome-ignore lint/suspicious/noExplicitAny: each handler names the type of its own event
type Handler = (event: any) => unknown

/** The parameters of an address or a call. Those that are undefined or empty are left out. */
type Query = Record<string, string | string[] | number | boolean | undefined>

/** What the user has entered in a form. A box that is not checked is absent. */
type Values = Record<string, string>

type Draw = () => Child
type View = (visit: import('./files/app/visit.js').Visit) => Promise<Draw>

/** An entry of the navigation. */
interface Section {
  title: string
  icon: import('./files/parts/icons.js').IconName
  /** Only users with this tag are offered the section. */
  tag?: 'administrator' | 'policymaker'
  /** The views by their addresses. The navigation leads to the first. */
  views: Record<string, View>
}

/** What stands around the views. */
interface Frame {
  main: HTMLElement
  mark(open: Section | undefined): void
  /** Shows why the broker has not answered, or why its answer may be out of date. */
  report(error: Error | undefined, staleness?: string): void
  loggedOut(): void
}

/** The content of page/sso.json. An endpoint is empty if the broker has not discovered it. */
interface SSOProvider {
  issuer: string
  client_id: string
  scope: string
  parameters: string
  authorization_endpoint: string
  token_endpoint: string
  revocation_endpoint: string
  end_session_endpoint: string
}

/** A token endpoint's response (RFC 6749, section 5.1). */
interface SSOTokens {
  access_token: string
  expires_in?: number | string
  refresh_token?: string
  id_token?: string
}

/** What a tab keeps besides its access token. Times are Unix ms by the browser's clock. */
interface SSOSession {
  provider: SSOProvider
  refreshToken: string
  /** Only passed back at the logout. The user's identity comes from the broker. */
  idToken: string
  refreshAt: number
  usableUntil: number
}
