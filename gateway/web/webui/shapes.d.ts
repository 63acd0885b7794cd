// The fields that the page reads of the broker's answers (docs/reference/management.md). Times are Unix ms.

declare namespace Api {
  type Table = Record<string, unknown>
  type Rate = { rate: number }
  type Encoding = 'string' | 'base64'
  type Named = { vhost: string; name: string }

  interface Page<T> {
    items: T[]
    page: number
    page_size: number
    page_count: number
    filtered_count: number
    total_count: number
  }

  // The broker as a whole. Optional fields need the tag monitoring, or a majority of the nodes.

  type Protocol = 'amqp' | 'kafka' | 'mqtt'
  /** A topic counts the deliveries of STOMP with those of AMQP. */
  type Served = Protocol | 'stomp'
  type Listener = { protocol: string; port: number }
  type Problem = {
    severity: 'error' | 'warning'
    node?: string
    problem: string
    next_step: string
    manual?: string
    counted_since_ms?: number
  }
  type Node = { name: string; running: boolean; leader?: boolean } & Partial<
    Record<'mem_used' | 'disk_used' | 'disk_free', number>
  >
  type Series = `${Served}_${'in' | 'out'}` | 'backlog' | 'mem_used' | 'fullest_disk_used'

  type Quota = { vhost: string; name: string; used: number; limit: number; state: 'ok' | 'warning' | 'reached' }

  interface Overview {
    cluster_name: string
    product_version: string
    object_totals: { queues?: number; consumers?: number; connections?: number }
    listeners?: Listener[]
    polylog: {
      backlog?: number
      problems: Problem[]
      time?: number
      protocols?: Partial<Record<Served, { connections: number; in_details: Rate; out_details: Rate }>>
      nodes?: Node[]
      fullest_node?: string
      quotas?: Quota[]
      tolerates?: { failures: number; reasons: string[]; holders?: string[] }
      history?: { step_ms: number; until: number } & Partial<Record<Series, number[]>>
    }
  }

  type DiskPart = 'topics' | 'dead' | 'replicated_log' | 'reserves' | 'set_aside' | 'other_files' | 'outside'
  type Disk = {
    name: string
    running: boolean
    full: boolean
    free_bytes: number
    free_min_bytes: number
    bytes?: Record<DiskPart, number>
  }
  interface Disks {
    nodes: Disk[]
    topics: (Named & { kind: string; ack_policy: string; records: number; bytes: number })[]
    more_topics: number
    more_bytes: number
    warnings?: string[]
  }

  interface LinkStatus extends Named {
    component: string
    kind: string
    from: string
    to: string
    state: 'running' | 'waiting' | 'paused'
    reason?: string
    stuck?: boolean
    backlog?: number
    moved: number
    undelivered: number
    rate: number
  }

  interface Move {
    vhost: string
    kind: 'rabbitmq' | 'kafka'
    source: string
    age_ms: number
    late: boolean
    source_id?: string
    look_ms?: number
    rows: MoveRow[]
    more_rows?: number
    omitted?: { kind: string; vhost: string; name: string; reason: string; excluded?: boolean }[]
    clients: { name: string; user: string; host: string; connections: number }[]
    more_clients?: number
  }

  interface MoveRow {
    kind: string
    name: string
    consumers_here: number
    consumers_there: number
    flow: 'here' | 'there' | ''
    waiting: number
    crossed_here: number
    crossed_there: number
    trouble?: string
    verdict?: 'may move' | 'has moved' | 'must wait'
    reason?: string
  }

  // Topics and queues.

  type State = 'ready' | 'held' | 'delayed' | 'settled'
  type Counts = Record<State, number>
  type Bucket = Counts & { from: number; to: number }
  type Summary = Named & {
    kind: string
    partitions: number
    ack_policy: string
    ack_policy_automatic?: boolean
    records: number
    settings: Record<string, string | undefined>
  }
  type Depths = {
    ready: number
    unacknowledged: number
    delayed: number
    consumers: number
    paused: boolean
    moved_to: string
    cutover?: { group: string; topics: string[]; lag?: number }
  }
  type OutRates = Record<'out_rate' | `${Protocol}_out_rate`, number>
  type Traffic = OutRates & { bytes: number; in_rate: number }
  type Lifetime = { durable: boolean; auto_delete: boolean }
  type ListedTopic = Summary &
    Depths &
    Traffic &
    Lifetime & { type: string; policy: string; features: Table; importing: boolean; groups: number; lag: number }
  type History = Record<'ready' | 'unacknowledged' | 'in_rate' | 'out_rate', number[]>
  type GroupLag = { name: string; members: number; lag: number; missed?: number; competes?: boolean }

  type ConnectedTopic = { name: string; bound: boolean; routed: boolean; problem?: string }
  type Service = { queues?: string[]; ready: number; group?: GroupLag; topics?: string[]; lacking?: string[] }
  type PairingProgress = {
    pairing?: { topic_per: 'key' | 'exchange' }
    problem?: string
    topics: ConnectedTopic[]
    services: Service[]
    omitted?: number
  }
  type Topic = Summary & {
    kafka_name: string
    queue: Depths | null
    groups: GroupLag[]
    sessions: number
    slowest_reader?: { kind: string; name?: string; records: number; bytes: number }
    importing?: boolean
    has_schema?: boolean
    priorities?: number[]
    remote?: {
      records: number
      bytes: number
      objects: number
      local_bytes: number
      stays_local?: string
      not_direct?: string
    }
    ends?: { reason: string; outcome: string; messages: number }[]
    misses?: { reader: string; messages: number }[]
    returns?: Record<string, number>
    written_bytes?: Record<string, number>
    upload_ms?: number
    counted_since_ms?: number
    groupless?: string[]
  }

  type Purged = { purged: number; parked?: number; undelivered?: number }
  type Offsets = { partition_count: number; partitions: Partition[]; holders: Holder[] }
  type Holder = Holding & {
    messages: number
    deliveries_max: number
    since_ms: number
    ranges: { partition: number; from: number; to: number }[]
  }
  type Unsettled = { held?: { messages: number }[]; requeued: number; delayed: number }
  type Moved = { partitions: { offset: number; waiting: number }[]; unsettled: Unsettled; warnings?: string[] }
  type LetterQueues = { queues: { name: string; ready: number }[]; done: boolean; next: string }
  type Setting = { name: string; value: string; default: string; is_set: boolean; has_effect: boolean; about: string }
  type Source = { value: unknown; origin: string; policy?: string }
  type Origin = Source & { name: string; overrides?: Source[] }

  interface Partition extends Counts {
    partition: number
    first: number
    end: number
    cursor: number
    first_local?: number
    buckets: Bucket[]
    groups: (GroupLag & { committed: number })[]
    sessions: { client_id: string; share: string; offset: number; lag: number }[]
  }

  interface Queue extends Named, Lifetime {
    type: string
    messages: number
    messages_ready: number
    messages_unacknowledged: number
    consumers: number
    message_stats?: { publish_details?: Rate }
    consumer_details?: Consumer[]
    polylog: OutRates & { paused: boolean; moved_to: string }
  }

  // Messages.

  type Body = { body: string; body_encoding: Encoding; body_bytes: number; decoded?: Decoded; key_decoded?: Decoded }
  type Decoded = { schema_id: number; schema_type: string; json: string; bytes: number }
  type Subject = { subject: string; type: string; versions: number[]; id: number; compatibility: string }
  type Reference = { name: string; subject: string; version: number }
  type Schema = { version: number; id: number; schema: string; schemaType?: string; references?: Reference[] }
  type InvalidMessage = { time_ms: number; outcome: string; reason: string; beginning: string; body_bytes: number }
  type Invalid = Record<'refused' | 'diverted' | 'counted', number> & {
    subject: string
    diverts_to: string
    counted_since_ms: number
    recent: InvalidMessage[]
  }
  type Searched = {
    messages: Found[]
    removed?: number
    scanned: number
    remaining: number
    done: boolean
    next: string
  }
  type DeathOrigin = {
    queue: string
    reason: string
    messages: number
    deaths_max: number
    waited?: boolean
    first_ms: number
    last_ms: number
  }
  type DeadLetters = { origins: DeathOrigin[]; scanned: number; remaining: number; done: boolean; next: string }
  type Redriven = { moved: number; origin_gone: number; origin_full: number; invalid?: number }
  type Delayed = Body & { due_ms: number; held_by?: string; topic?: string; routing_key: string }
  type Retained = Named & Body & MQTT & { time_ms: number }

  interface Found extends Body {
    partition: number
    offset: number
    time_ms: number
    exchange: string
    routing_key: string
    properties: Table & { headers?: Table }
    binary_headers?: string[]
    key: string | null
    key_encoding: Encoding
    state: State
    holder?: string
    due_ms?: number
    failures?: number
    death?: { queue: string; reason: string; count: number; time_ms: number }
    waited?: boolean
  }

  /** Who holds a message. The connection is absent if it has ended, or is not the user's to see. */
  interface Holding {
    holder?: string
    connection?: string
    connection_name?: string
  }

  interface ReaderState extends Holding {
    kind: 'queue' | 'group' | 'share group' | 'MQTT'
    name?: string
    state: string
    detail: string
  }

  interface TracedMessage {
    place: 'topic' | 'delayed' | 'parked'
    topic?: string
    exchange?: string
    partition: number
    offset: number
    time_ms: number
    protocol: string
    header?: string
    death?: Found['death']
    waited?: boolean
    capture?: boolean
    readers: ReaderState[]
  }

  interface Traced {
    messages: TracedMessage[]
    unsearched: { reason: string; text: string }[]
    scanned: number
    remaining: number
    done: boolean
    next: string
  }

  interface Message extends Found {
    readers: ReaderState[]
    kafka: {
      topic: string
      partition: number
      offset: number
      timestamp_ms: number
      tombstone: boolean
      headers: { key: string; value: string | null; value_encoding: Encoding }[]
    }
    mqtt: MQTT | null
  }

  interface MQTT {
    topic: string
    qos: number
    retain: boolean
    content_type?: string
    response_topic?: string
    correlation_data?: string
    correlation_data_encoding?: Encoding
    expiry_seconds?: number
    user_properties: { name: string; value: string }[]
  }

  // Routing.

  type Route = {
    queues: string[]
    captures?: string[]
    /** The groups that get the message in place of these queues. */
    cut_over?: Record<string, string>
    bindings: Binding[]
    alternates: { source: string }[]
    delayed_by: string[]
  }
  type Policy = Named & { pattern: string; 'apply-to': string; priority: number; definition: Table }

  interface Exchange extends Named {
    type: string
    internal: boolean
    arguments: Table
    policy?: string
    effective_policy_definition?: Table
    message_stats?: { publish_in_details?: Rate; publish_out_details?: Rate }
  }

  interface Binding {
    vhost: string
    source: string
    destination: string
    destination_type: 'queue' | 'exchange'
    routing_key: string
    properties_key: string
    arguments: Table
  }

  // Clients.

  type ListedGroup = Named & {
    members: number
    lag: number
    missed?: number
    topics: string[]
    behind_rate?: number
    rolled_back?: boolean
    failures?: Failures[]
  }
  type GroupHistory = { lag: number[]; behind_rate?: number }
  type Position = { committed: number; end: number; lag: number; missed?: number }
  type Failures = { topic: string; retrying?: number; dead_lettered?: number; parked?: number; obstacle?: string }
  type Progress = Failures & { lag: number; partitions: Position[]; competes?: boolean; rolled_back?: boolean }
  type Reset = Preview & { before: Progress; after: Progress }
  type Member = { client_id: string; host: string; partitions?: Record<string, number[]> }
  type Group = { name: string; type: string; state?: string; members: Member[]; topics: Progress[] }
  type Consumer = {
    consumer_tag: string
    active: boolean
    prefetch_count: number
    channel_details: { connection_name: string; user: string }
  }

  interface Connection extends Named {
    node: string
    user: string
    protocol: string
    state: string
    ssl: boolean
    channels: number
    /** Of the heartbeat or keep-alive, in seconds. */
    timeout: number
    peer_host: string
    peer_port: number
    connected_at: number
    recv_oct: number
    send_oct: number
    client_properties: Table
    user_provided_name?: string
  }

  interface Channel extends Named {
    number: number
    user: string
    connection_details: { name: string }
    transactional: boolean
    confirm: boolean
    consumer_count: number
    prefetch_count: number
    messages_unacknowledged: number
    messages_unconfirmed: number
    links?: Link[]
  }

  interface Link {
    name: string
    role: 'sender' | 'receiver'
    address: string
    credit: number
    delivery_count: number
  }

  interface Session extends Named {
    user: string
    connected: boolean
    expires_ms?: number
    subscription_count: number
    subscriptions: { filter: string; qos: number }[]
    persistent: boolean
    backlog?: { records: number; topics: { topic: string; lag: number }[] }
  }

  // The plan for a switch to Kafka.

  /** With `commands=lines`, a command is one line for a shell. */
  type Command = [line: string]
  type PlannedProducer = { exchange: string; key?: string; topic: string; route_key: string }

  interface Plan {
    name: string
    migration?: string
    before_setup?: string
    login: string
    done?: string[]
    setup: Command[]
    queues: PlannedQueue[]
    producers: PlannedProducer[]
    publishers?: Publisher[]
    finish: Command[]
    notes?: string[]
  }

  interface PlannedQueue {
    name: string
    stays?: string
    done?: boolean
    dead_letter_queue?: boolean
    share?: Command[]
    share_switch?: string
    shared?: boolean
    group?: string
    topics?: string[]
    scale?: Command[]
    switch?: Command[]
    rollback?: Command[]
    loses?: string[]
    advice?: string[]
  }

  interface Publisher {
    exchange: string
    key: string
    user?: string
    content_type?: string
    last: number
    topic?: string
    wildcards?: string[]
  }

  // Access.

  type Fixable = { name: string; polylog: { in_settings: boolean } }
  type User = Fixable & { tags: string[] }
  type Vhost = Fixable & { description: string; default_queue_type: string; messages: number }
  /** Has user and vhost, and either configure, write and read, or exchange, write and read. */
  type Permission = Record<string, string>
  type ACL = Record<'vhost' | 'principal' | 'host' | 'kind' | 'name' | 'operation', string> &
    Partial<Record<'prefixed' | 'deny' | 'revocable', boolean>>
  type Grants = { acls: ACL[]; mqtt_rules: Record<'vhost' | 'principal' | 'access' | 'filter', string>[] }
  type Matches = { count: number; names: string[] }

  type Effect = { id: string; text: string }
  type Preview = { effects?: Effect[]; warnings?: string[] }
  type Imported = Preview & { counts: { created: Record<string, number> }; left?: { object: string; reason: string }[] }
}
