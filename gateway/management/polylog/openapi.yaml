openapi: 3.0.3
info:
  title: Polylog
  version: "1"
  description: >-
    What RabbitMQ's management API, which is served below /api/, has no words for. Any node answers
    for the whole cluster. A user needs the tag management, and the same rights as by AMQP, Kafka or
    MQTT. Times are Unix milliseconds. Except for lists, an unknown parameter is an error.
servers: [{url: /api/polylog}]
security: [{password: []}, {token: []}]

paths:
  /openapi.json:
    get:
      operationId: getOpenAPI
      summary: This description
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: object, additionalProperties: true}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics:
    get:
      operationId: listAllTopics
      summary: List topics and queues
      parameters:
        - $ref: "#/components/parameters/hidden"
        - $ref: "#/components/parameters/queues"
        - $ref: "#/components/parameters/page"
        - $ref: "#/components/parameters/page_size"
        - $ref: "#/components/parameters/name"
        - $ref: "#/components/parameters/use_regex"
        - $ref: "#/components/parameters/sort"
        - $ref: "#/components/parameters/sort_reverse"
        - $ref: "#/components/parameters/columns"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/TopicList"}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics/{vhost}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    get:
      operationId: listTopics
      summary: List the topics and queues of a vhost
      parameters:
        - $ref: "#/components/parameters/hidden"
        - $ref: "#/components/parameters/queues"
        - $ref: "#/components/parameters/page"
        - $ref: "#/components/parameters/page_size"
        - $ref: "#/components/parameters/name"
        - $ref: "#/components/parameters/use_regex"
        - $ref: "#/components/parameters/sort"
        - $ref: "#/components/parameters/sort_reverse"
        - $ref: "#/components/parameters/columns"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/TopicList"}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics/{vhost}/{topic}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/topicInPath"
    get:
      operationId: getTopic
      summary: Show a topic as each protocol sees it
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/ShownTopic"}}}}
        default: {$ref: "#/components/responses/Error"}
    put:
      operationId: createTopic
      summary: Create a topic
      parameters:
        - $ref: "#/components/parameters/partitions"
        - $ref: "#/components/parameters/setting"
      responses:
        "201": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Topic"}}}}
        default: {$ref: "#/components/responses/Error"}
    patch:
      operationId: changeTopic
      summary: "Change settings, or add partitions"
      parameters:
        - $ref: "#/components/parameters/partitions"
        - $ref: "#/components/parameters/setting"
        - {name: reset, in: query, schema: {type: array, items: {type: string}}, description: A setting that returns to its default.}
        - $ref: "#/components/parameters/dry-run"
        - $ref: "#/components/parameters/confirmed"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Topic"}}}}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: deleteTopic
      summary: Delete a topic with its messages
      parameters:
        - {name: if-empty, in: query, schema: {type: boolean}, description: Delete only an empty queue that is unused or cut over.}
        - $ref: "#/components/parameters/dry-run"
        - $ref: "#/components/parameters/confirmed"
        - {name: as-queue, in: query, schema: {type: boolean}, description: "Keep a topic that is no queue or stream, and only discard its AMQP workers' messages."}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Topic"}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics/{vhost}/{topic}/bindings:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/topicInPath"
    post:
      operationId: bindTopic
      summary: Bind a topic to an exchange
      parameters:
        - {name: exchange, in: query, required: true, schema: {type: string}}
        - {name: key, in: query, schema: {type: string}}
        - {name: argument, in: query, schema: {type: array, items: {type: string}}, description: NAME=TEXT}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/TopicBinding"}}}}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: unbindTopic
      summary: Remove a binding
      parameters:
        - {name: exchange, in: query, required: true, schema: {type: string}}
        - {name: key, in: query, schema: {type: string}}
        - {name: argument, in: query, schema: {type: array, items: {type: string}}, description: NAME=TEXT}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/TopicBinding"}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics/{vhost}/{topic}/settings:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/topicInPath"
    get:
      operationId: getTopicSettings
      summary: List a topic's settings with their defaults
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Settings"}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics/{vhost}/{topic}/offsets:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/topicInPath"
    get:
      operationId: getOffsets
      summary: "Show where the queue, the groups and the sessions stand"
      parameters:
        - {name: partition, in: query, schema: {type: integer, format: int64, minimum: 0, default: 0}, description: The first to show.}
        - {name: count, in: query, schema: {type: integer, format: int64, minimum: 1, maximum: 256, default: 16}, description: Partitions to show.}
        - {name: buckets, in: query, schema: {type: integer, format: int64, minimum: 0, maximum: 240, default: 60}, description: Equal parts of each partition.}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Offsets"}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics/{vhost}/{topic}/history:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/topicInPath"
    get:
      operationId: getHistory
      summary: Show depths and rates of the last 10 minutes
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/History"}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics/{vhost}/{topic}/messages:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/topicInPath"
    get:
      operationId: searchMessages
      summary: Browse and search without taking a message
      parameters:
        - {name: direction, in: query, schema: {type: string, enum: [forward, backward]}}
        - $ref: "#/components/parameters/partition"
        - {name: offset, in: query, schema: {type: string}, description: "Where to begin: earliest, latest or an offset."}
        - {name: time, in: query, schema: {type: string}, description: "Where to begin, in Unix ms or RFC 3339."}
        - {name: key, in: query, schema: {type: string}, description: The record's whole key.}
        - {name: text, in: query, schema: {type: string}, description: "In the body, the key or the value of a header, in any letter case."}
        - {name: state, in: query, schema: {$ref: "#/components/schemas/State"}}
        - $ref: "#/components/parameters/origin"
        - $ref: "#/components/parameters/reason"
        - $ref: "#/components/parameters/count"
        - $ref: "#/components/parameters/bytes"
        - $ref: "#/components/parameters/scan"
        - $ref: "#/components/parameters/next"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Searched"}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics/{vhost}/{topic}/messages/{partition}/{offset}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/topicInPath"
      - $ref: "#/components/parameters/partitionInPath"
      - $ref: "#/components/parameters/offsetInPath"
    get:
      operationId: getMessage
      summary: "Show one message as AMQP, Kafka and MQTT see it"
      parameters:
        - $ref: "#/components/parameters/bytes"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Viewed"}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics/{vhost}/{topic}/tail:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/topicInPath"
    get:
      operationId: tailTopic
      summary: Wait up to a second for new messages
      parameters:
        - {name: from, in: query, schema: {type: string}, description: "earliest, latest, or an offset for each partition with commas between."}
        - $ref: "#/components/parameters/next"
        - $ref: "#/components/parameters/count"
        - $ref: "#/components/parameters/bytes"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Tailed"}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics/{vhost}/{topic}/ready:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/topicInPath"
    get:
      operationId: peekQueue
      summary: Show ready messages in the order of delivery
      parameters:
        - $ref: "#/components/parameters/partition"
        - $ref: "#/components/parameters/offset"
        - $ref: "#/components/parameters/count"
        - $ref: "#/components/parameters/bytes"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Peeked"}}}}
        default: {$ref: "#/components/responses/Error"}
  /trace/{vhost}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    get:
      operationId: trace
      summary: Find a message by its id in all topics that the user may read, with its state for each reader
      parameters:
        - {name: id, in: query, required: true, schema: {type: string}, description: "The whole message id, correlation id, key, or value of a header."}
        - {name: since, in: query, schema: {type: string, default: 1h}, description: "A duration such as 30m or 7d, or all. Older messages are searched if they still wait."}
        - {name: topic, in: query, schema: {type: string}, description: "Only this topic, and the messages that exchanges delay."}
        - {name: header, in: query, schema: {type: string}, description: Only the header of this name.}
        - {name: bucket, in: query, schema: {type: boolean, default: false}, description: Also download the records that are in the bucket. The last two hours of a direct topic are searched without it.}
        - {name: count, in: query, schema: {type: integer, format: int64, minimum: 1, maximum: 100, default: 50}, description: The most messages.}
        - $ref: "#/components/parameters/scan"
        - $ref: "#/components/parameters/next"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Traced"}}}}
        default: {$ref: "#/components/responses/Error"}
  /delayed/{vhost}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    get:
      operationId: listDelayed
      summary: "List the messages that wait for their x-delay, the soonest first"
      parameters:
        - {name: from_ms, in: query, schema: {type: integer, format: int64, minimum: 0}, description: Only those that are due from then on.}
        - $ref: "#/components/parameters/count"
        - $ref: "#/components/parameters/bytes"
        - $ref: "#/components/parameters/scan"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/DelayedList"}}}}
        default: {$ref: "#/components/responses/Error"}
  /dead-letters/{vhost}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    get:
      operationId: findDeadLetters
      summary: List the queues whose oldest or newest record is a dead letter
      parameters:
        - {name: scan, in: query, schema: {type: integer, format: int64, minimum: 1, maximum: 200000, default: 200000}, description: The most queues with records to go through.}
        - $ref: "#/components/parameters/next"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/LetterQueues"}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics/{vhost}/{topic}/dead-letters:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/topicInPath"
    get:
      operationId: countDeadLetters
      summary: Count the ready dead letters by origin and reason
      parameters:
        - $ref: "#/components/parameters/partition"
        - $ref: "#/components/parameters/scan"
        - $ref: "#/components/parameters/next"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/CountedLetters"}}}}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: dropDeadLetters
      summary: Drop ready dead letters
      parameters:
        - $ref: "#/components/parameters/origin"
        - $ref: "#/components/parameters/reason"
        - {name: count, in: query, schema: {type: integer, format: int64, minimum: 1}, description: The most letters.}
        - $ref: "#/components/parameters/before"
        - {name: offset, in: query, schema: {type: integer, format: int64, minimum: 0}, description: Only this letter.}
        - $ref: "#/components/parameters/partition"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Dropped"}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics/{vhost}/{topic}/redrive:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/topicInPath"
    post:
      operationId: redrive
      summary: Move dead letters back to their queues
      parameters:
        - $ref: "#/components/parameters/origin"
        - $ref: "#/components/parameters/reason"
        - {name: count, in: query, schema: {type: integer, format: int64, minimum: 1}, description: The most letters.}
        - $ref: "#/components/parameters/before"
        - {name: offset, in: query, schema: {type: integer, format: int64, minimum: 0}, description: Only this letter.}
        - $ref: "#/components/parameters/partition"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Redriven"}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics/{vhost}/{topic}/replay:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/topicInPath"
    post:
      operationId: replay
      summary: Deliver a settled message once more
      parameters:
        - {name: offset, in: query, required: true, schema: {type: integer, format: int64, minimum: 0}}
        - {name: partition, in: query, schema: {type: integer, format: int64, minimum: 0}, description: Needed if the queue has several.}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Replayed"}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics/{vhost}/{topic}/drop:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/topicInPath"
    post:
      operationId: drop
      summary: Remove one ready message
      parameters:
        - {name: offset, in: query, required: true, schema: {type: integer, format: int64, minimum: 0}}
        - {name: partition, in: query, schema: {type: integer, format: int64, minimum: 0}, description: Needed if the queue has several.}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Dropped"}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics/{vhost}/{topic}/purge:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/topicInPath"
    post:
      operationId: purge
      summary: Remove all waiting messages
      parameters:
        - $ref: "#/components/parameters/dry-run"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Purged"}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics/{vhost}/{topic}/pause:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/topicInPath"
    post:
      operationId: pause
      summary: Stop delivering new messages
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Paused"}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics/{vhost}/{topic}/resume:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/topicInPath"
    post:
      operationId: resume
      summary: End a pause
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Paused"}}}}
        default: {$ref: "#/components/responses/Error"}
  /topics/{vhost}/{topic}/move:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/topicInPath"
    post:
      operationId: move
      summary: "Hand a queue to a Kafka group, or take it back"
      parameters:
        - {name: to-group, in: query, schema: {type: string}}
        - {name: from-group, in: query, schema: {type: string}}
        - {name: topics, in: query, schema: {type: string}, description: "The event topics that the group reads instead of the queue, separated by commas, or auto for its paired topics."}
        - {name: with, in: query, schema: {type: array, items: {type: string}}, description: Further queues of the same cutover.}
        - {name: unread, in: query, schema: {type: string, enum: [keep, skip, queued]}, description: For records that the group has not read before the cutover.}
        - {name: keep-offsets, in: query, schema: {type: boolean}, description: The group reads the event topics already.}
        - {name: unrouted, in: query, schema: {type: string, enum: [skip, copy]}, description: "For unread records that the queue's bindings do not match."}
        - {name: force, in: query, schema: {type: boolean}, description: "Move the queue even if a link uses it, or if readers or workers would lose or repeat messages."}
        - {name: timeout, in: query, schema: {type: string}, description: "How long consumers may take to finish, such as 30s."}
        - $ref: "#/components/parameters/dry-run"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Moved"}}}}
        default: {$ref: "#/components/responses/Error"}
  /groups:
    get:
      operationId: listAllGroups
      summary: List consumer groups with their lag
      parameters:
        - $ref: "#/components/parameters/behind"
        - $ref: "#/components/parameters/failed"
        - $ref: "#/components/parameters/page"
        - $ref: "#/components/parameters/page_size"
        - $ref: "#/components/parameters/name"
        - $ref: "#/components/parameters/use_regex"
        - $ref: "#/components/parameters/sort"
        - $ref: "#/components/parameters/sort_reverse"
        - $ref: "#/components/parameters/columns"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/GroupList"}}}}
        default: {$ref: "#/components/responses/Error"}
  /groups/{vhost}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    get:
      operationId: listGroups
      summary: List the groups of a vhost
      parameters:
        - $ref: "#/components/parameters/behind"
        - $ref: "#/components/parameters/failed"
        - $ref: "#/components/parameters/page"
        - $ref: "#/components/parameters/page_size"
        - $ref: "#/components/parameters/name"
        - $ref: "#/components/parameters/use_regex"
        - $ref: "#/components/parameters/sort"
        - $ref: "#/components/parameters/sort_reverse"
        - $ref: "#/components/parameters/columns"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/GroupList"}}}}
        default: {$ref: "#/components/responses/Error"}
  /groups/{vhost}/{group}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/groupInPath"
    get:
      operationId: getGroup
      summary: Show a group's members and offsets
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Group"}}}}
        default: {$ref: "#/components/responses/Error"}
    patch:
      operationId: setGroup
      summary: Change the settings of a group, which need not exist
      parameters:
        - $ref: "#/components/parameters/setting"
        - {name: reset, in: query, schema: {type: array, items: {type: string}}, description: A setting that returns to its default.}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/GroupSettings"}}}}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: deleteGroup
      summary: Delete a group that has no members
      parameters:
        - $ref: "#/components/parameters/dry-run"
        - $ref: "#/components/parameters/confirmed"
      responses:
        "200": {description: The answer to a dry run or a confirmed change., content: {application/json: {schema: {$ref: "#/components/schemas/Preview"}}}}
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /groups/{vhost}/{group}/history:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/groupInPath"
    get:
      operationId: getGroupHistory
      summary: Show a group's lag of the last 10 minutes
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/GroupHistory"}}}}
        default: {$ref: "#/components/responses/Error"}
  /groups/{vhost}/{group}/redrive/{topic}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/groupInPath"
      - $ref: "#/components/parameters/topicInPath"
    post:
      operationId: redriveGroup
      summary: Deliver a share group's dead-lettered and parked records to that group again
      parameters:
        - {name: count, in: query, schema: {type: integer, format: int64, minimum: 1}, description: The most records.}
        - {name: include, in: query, schema: {type: string, enum: [retrying]}, description: Also end the delay of the records that wait for a retry.}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/GroupRedriven"}}}}
        default: {$ref: "#/components/responses/Error"}
  /groups/{vhost}/{group}/reset/{topic}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/groupInPath"
      - $ref: "#/components/parameters/topicInPath"
    post:
      operationId: resetGroup
      summary: Set the offsets of a group that has no members
      parameters:
        - {name: to, in: query, required: true, schema: {type: string}, description: "earliest, latest, an offset, an offset for each partition with commas between, or a time in RFC 3339."}
        - $ref: "#/components/parameters/partition"
        - $ref: "#/components/parameters/dry-run"
        - $ref: "#/components/parameters/confirmed"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Reset"}}}}
        default: {$ref: "#/components/responses/Error"}
  /sessions:
    get:
      operationId: listAllSessions
      summary: "List MQTT sessions: the user's own, or with the tag monitoring all"
      parameters:
        - $ref: "#/components/parameters/page"
        - $ref: "#/components/parameters/page_size"
        - $ref: "#/components/parameters/name"
        - $ref: "#/components/parameters/use_regex"
        - $ref: "#/components/parameters/sort"
        - $ref: "#/components/parameters/sort_reverse"
        - $ref: "#/components/parameters/columns"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/SessionList"}}}}
        default: {$ref: "#/components/responses/Error"}
  /sessions/{vhost}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    get:
      operationId: listSessions
      summary: List the MQTT sessions of a vhost
      parameters:
        - $ref: "#/components/parameters/page"
        - $ref: "#/components/parameters/page_size"
        - $ref: "#/components/parameters/name"
        - $ref: "#/components/parameters/use_regex"
        - $ref: "#/components/parameters/sort"
        - $ref: "#/components/parameters/sort_reverse"
        - $ref: "#/components/parameters/columns"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/SessionList"}}}}
        default: {$ref: "#/components/responses/Error"}
  /sessions/{vhost}/{client}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/clientInPath"
    get:
      operationId: getSession
      summary: Show a session
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Session"}}}}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: deleteSession
      summary: "Disconnect a client and delete its session, without a will"
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /retained/{vhost}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    get:
      operationId: listRetained
      summary: "List retained messages, with 256 bytes of each"
      parameters:
        - {name: filter, in: query, schema: {type: string}, description: An MQTT filter.}
        - $ref: "#/components/parameters/page"
        - $ref: "#/components/parameters/page_size"
        - $ref: "#/components/parameters/name"
        - $ref: "#/components/parameters/use_regex"
        - $ref: "#/components/parameters/sort"
        - $ref: "#/components/parameters/sort_reverse"
        - $ref: "#/components/parameters/columns"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/RetainedList"}}}}
        default: {$ref: "#/components/responses/Error"}
  /retained/{vhost}/{mqtt_topic}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/mqtt_topicInPath"
    get:
      operationId: getRetained
      summary: "Show a retained message, up to 1 MiB"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Retained"}}}}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: deleteRetained
      summary: Delete a retained message
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /exchanges/{vhost}/{exchange}/delayed:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/exchangeInPath"
    delete:
      operationId: purgeDelayed
      summary: Drop the delayed messages of a deleted exchange
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Dropped"}}}}
        default: {$ref: "#/components/responses/Error"}
  /exchanges/{vhost}/{exchange}/route:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/exchangeInPath"
    get:
      operationId: tryRoute
      summary: "Show where a message would go, without publishing it"
      parameters:
        - {name: routing_key, in: query, schema: {type: string}}
        - {name: headers, in: query, schema: {type: string}, description: A JSON object.}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Route"}}}}
        default: {$ref: "#/components/responses/Error"}
  /exchanges/{vhost}/{exchange}/pairing:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/exchangeInPath"
    get:
      operationId: getPairing
      summary: "Show an exchange's Kafka topics, and which services have switched to them"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/PairingProgress"}}}}
        default: {$ref: "#/components/responses/Error"}
    put:
      operationId: pairExchange
      summary: Connect an exchange to Kafka topics in both directions
      parameters:
        - {name: topic-per, in: query, schema: {type: string, enum: [key, exchange]}, description: Required for a new pairing.}
        - {name: match, in: query, schema: {type: string}, description: A regular expression for the names of further topics.}
        - {name: wildcards, in: query, schema: {type: boolean}, description: Give a topic to each wildcard binding that overlaps no other key.}
        - {name: next, in: query, schema: {type: array, items: {type: string}}, description: Fail unless these exchanges can then be paired with the same options.}
        - {name: partitions, in: query, schema: {type: integer}}
        - {name: setting, in: query, schema: {type: array, items: {type: string}}, description: NAME=VALUE}
        - $ref: "#/components/parameters/dry-run"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Paired"}}}}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: unpairExchange
      summary: "Remove a pairing, and keep its topics"
      parameters:
        - $ref: "#/components/parameters/dry-run"
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Unpaired"}}}}
        default: {$ref: "#/components/responses/Error"}
  /plan:
    get:
      operationId: getPlan
      summary: Plan the switch from AMQP to Kafka
      parameters:
        - {name: commands, in: query, schema: {type: string, enum: [arguments, lines]}, description: "With lines, each command has one element, which is a shell command line."}
        - {name: queue, in: query, schema: {type: string}, description: Plan only the service of this queue.}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Plan"}}}}
        default: {$ref: "#/components/responses/Error"}
  /plan/{vhost}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    get:
      operationId: getPlanOfVhost
      summary: Plan one vhost's switch from AMQP to Kafka
      parameters:
        - {name: commands, in: query, schema: {type: string, enum: [arguments, lines]}, description: "With lines, each command has one element, which is a shell command line."}
        - {name: queue, in: query, schema: {type: string}, description: Plan only the service of this queue.}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Plan"}}}}
        default: {$ref: "#/components/responses/Error"}
  /settings/{vhost}/{queue}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - {name: queue, in: path, required: true, schema: {type: string}}
    get:
      operationId: getQueueSettings
      summary: "List the settings in force on a queue, each with its origin"
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/QueueSetting"}}}}}
        default: {$ref: "#/components/responses/Error"}
  /unserved-vhosts:
    get:
      operationId: listUnservedVhosts
      summary: Name the vhosts that have data, and that this node does not serve
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: array, items: {type: string}}}}}
        default: {$ref: "#/components/responses/Error"}
  /users/{user}:
    parameters:
      - $ref: "#/components/parameters/userInPath"
    patch:
      operationId: changeUser
      summary: Change a user's tags or password
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/UserChange"}}}}
      parameters:
        - $ref: "#/components/parameters/dry-run"
        - $ref: "#/components/parameters/confirmed"
      responses:
        "200": {description: The answer to a dry run or a confirmed change., content: {application/json: {schema: {$ref: "#/components/schemas/Preview"}}}}
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /grants:
    get:
      operationId: listGrants
      summary: List ACLs and MQTT rules
      parameters:
        - {name: user, in: query, schema: {type: string}, description: Only those that apply to this user.}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Grants"}}}}
        default: {$ref: "#/components/responses/Error"}
  /matches/{vhost}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    get:
      operationId: listMatches
      summary: "List the queues, topics, exchanges and groups that a permission's pattern matches"
      parameters:
        - {name: pattern, in: query, schema: {type: string}}
        - {name: exchange, in: query, schema: {type: string}, description: List the matching binding keys of this exchange instead.}
        - {name: user, in: query, schema: {type: string}, description: The value of the variable username.}
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: object, additionalProperties: {$ref: "#/components/schemas/Matches"}}}}}
        default: {$ref: "#/components/responses/Error"}
  /users/{user}/write-rights:
    parameters:
      - $ref: "#/components/parameters/userInPath"
    get:
      operationId: listWriteRightsOfUser
      summary: List a user's rights to write to single queues
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/WriteRight"}}}}}
        default: {$ref: "#/components/responses/Error"}
  /write-rights:
    get:
      operationId: listWriteRights
      summary: List all rights to write to single queues
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/WriteRight"}}}}}
        default: {$ref: "#/components/responses/Error"}
  /write-rights/{vhost}/{user}/{queue}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/userInPath"
      - {name: queue, in: path, required: true, schema: {type: string}}
    put:
      operationId: putWriteRight
      summary: Let a user write to one queue or topic
      responses:
        "201": {description: Done.}
        "204": {description: The user had the right already.}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: deleteWriteRight
      summary: Take that right away
      parameters:
        - $ref: "#/components/parameters/dry-run"
        - $ref: "#/components/parameters/confirmed"
      responses:
        "200": {description: The answer to a dry run or a confirmed change., content: {application/json: {schema: {$ref: "#/components/schemas/Preview"}}}}
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /read-rights:
    get:
      operationId: listReadRights
      summary: List all rights to read single topics or use single groups
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/ReadRight"}}}}}
        default: {$ref: "#/components/responses/Error"}
  /read-rights/{vhost}/{user}/{kind}/{name}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/userInPath"
      - {name: kind, in: path, required: true, schema: {type: string, enum: [topic, group]}}
      - {name: name, in: path, required: true, schema: {type: string}}
    put:
      operationId: putReadRight
      summary: Let a user read one topic, or use one group
      responses:
        "201": {description: Done.}
        "204": {description: The user had the right already.}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: deleteReadRight
      summary: Take that right away
      parameters:
        - $ref: "#/components/parameters/dry-run"
        - $ref: "#/components/parameters/confirmed"
      responses:
        "200": {description: The answer to a dry run or a confirmed change., content: {application/json: {schema: {$ref: "#/components/schemas/Preview"}}}}
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /disk:
    get:
      operationId: showDisks
      summary: Show what fills the disks
      parameters:
        - {name: count, in: query, schema: {type: integer, format: int64, minimum: 1, maximum: 1000, default: 10}, description: Topics to show.}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Disks"}}}}
        default: {$ref: "#/components/responses/Error"}
  /tier:
    get:
      operationId: showTier
      summary: Show who owns the bucket of tiered storage, and what it holds
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Tier"}}}}
        default: {$ref: "#/components/responses/Error"}
  /tier/adopt:
    post:
      operationId: adoptTier
      summary: Let a restored broker take over the bucket and the remote links
      parameters:
        - {name: replace, in: query, schema: {type: boolean}, description: Adopt even if the owner may still be running or a switchover is complete.}
        - {name: force, in: query, schema: {type: boolean}, description: Like replace. Also adopts if objects are missing.}
      responses:
        "200":
          description: Done, but the bucket has a snapshot that is newer than this broker's data.
          content: {application/json: {schema: {type: object, required: [warning], properties: {warning: {type: string}}}}}
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /tier/retire:
    post:
      operationId: retireCluster
      summary: Disconnect all clients and stop all links of a cluster, before its final snapshot
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /tier/give-up:
    post:
      operationId: giveUpTierObject
      summary: Delete the records of an object that is missing or damaged
      parameters:
        - {name: object, in: query, required: true, schema: {type: string}, description: As a check names it.}
        - {name: dry_run, in: query, schema: {type: boolean}, description: Change nothing.}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/TierGivenUp"}}}}
        default: {$ref: "#/components/responses/Error"}
  /tier/check:
    post:
      operationId: checkTier
      summary: Start a job on this node that verifies every object
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/TierJob"}}}}
        default: {$ref: "#/components/responses/Error"}
  /tier/snapshot:
    post:
      operationId: takeTierSnapshot
      summary: Start a job on this node that uploads a snapshot
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/TierJob"}}}}
        default: {$ref: "#/components/responses/Error"}
  /tier/job:
    get:
      operationId: showTierJob
      summary: Show this node's last job, when it has ended or after a second
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/TierJob"}}}}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: cancelTierJob
      summary: End this node's job
      parameters:
        - {name: id, in: query, schema: {type: string}, description: End the job only if it has this id.}
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /links:
    get:
      operationId: listLinks
      summary: List the shovels, federation links and bridges
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/LinkStatus"}}}}}
        default: {$ref: "#/components/responses/Error"}
  /links/{vhost}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    get:
      operationId: listLinksOfVhost
      summary: List the links of a vhost
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/LinkStatus"}}}}}
        default: {$ref: "#/components/responses/Error"}
  /links/{vhost}/{component}/{link}/pause:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/componentInPath"
      - $ref: "#/components/parameters/linkInPath"
    post:
      operationId: pauseLink
      summary: Pause the links of a parameter
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /links/{vhost}/{component}/{link}/resume:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
      - $ref: "#/components/parameters/componentInPath"
      - $ref: "#/components/parameters/linkInPath"
    post:
      operationId: resumeLink
      summary: Start the links of a parameter, or try them again
      parameters:
        - {name: force, in: query, schema: {type: boolean}, description: Resume even if the backlog may repeat a migration's messages.}
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /mosquitto-acl/{vhost}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    get:
      operationId: getMosquittoACL
      summary: Show a vhost's MQTT rules as an ACL file
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/File"}}}}
        default: {$ref: "#/components/responses/Error"}
    put:
      operationId: putMosquittoACL
      summary: Replace a vhost's MQTT rules with an ACL file
      requestBody: {content: {text/plain: {schema: {type: string}}}}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Imported"}}}}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: deleteMosquittoACL
      summary: Remove a vhost's MQTT rules
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /mosquitto-users:
    post:
      operationId: importMosquittoUsers
      summary: Add the users of a password file
      requestBody: {content: {text/plain: {schema: {type: string}}}}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/Imported"}}}}
        default: {$ref: "#/components/responses/Error"}

  # The bodies of these requests are the types of package importapi. 412 means that the state has changed.
  /imports/{vhost}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    get:
      operationId: listImports
      summary: List the topics that are or were imported
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/ImportState"}}}}}
        default: {$ref: "#/components/responses/Error"}
  /imports/{vhost}/topic:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    post:
      operationId: importTopic
      summary: "For polylog import: create or adjust a topic, and close it to other writers"
      parameters: [{name: dry_run, in: query, schema: {type: boolean}}]
      requestBody: {content: {application/json: {schema: {type: object, additionalProperties: true}}}}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/ImportState"}}}}
        default: {$ref: "#/components/responses/Error"}
  /imports/{vhost}/records:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    post:
      operationId: importRecords
      summary: "For polylog import: store record batches at their offsets"
      requestBody: {content: {application/octet-stream: {schema: {type: string, format: binary}}}}
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /imports/{vhost}/offsets:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    post:
      operationId: importOffsets
      summary: "For polylog import: raise groups' offsets, and say which groups were passed over"
      requestBody: {content: {application/json: {schema: {type: array, items: {type: object, additionalProperties: true}}}}}
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: object, additionalProperties: {type: string}}}}}
        default: {$ref: "#/components/responses/Error"}
  /imports/{vhost}/back-records:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    post:
      operationId: readImportedBack
      summary: "For polylog import: read the committed records that are to flow back to Kafka"
      requestBody: {content: {application/json: {schema: {type: object, additionalProperties: true}}}}
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: array, items: {type: object, additionalProperties: true}}}}}
        default: {$ref: "#/components/responses/Error"}
  /imports/{vhost}/back-positions:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    post:
      operationId: storeBackPositions
      summary: "For polylog import: store how far partitions have flowed back"
      requestBody: {content: {application/json: {schema: {type: array, items: {type: object, additionalProperties: true}}}}}
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /imports/{vhost}/back-groups:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    post:
      operationId: listBackGroups
      summary: "For polylog import: list groups with their offsets in imported topics"
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: array, items: {type: object, additionalProperties: true}}}}}
        default: {$ref: "#/components/responses/Error"}
  /imports/{vhost}/reopen:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    post:
      operationId: reopenImport
      summary: "For polylog import: take a step towards importing a finished topic again"
      requestBody: {content: {application/json: {schema: {type: object, additionalProperties: true}}}}
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: object, additionalProperties: true}}}}
        default: {$ref: "#/components/responses/Error"}
  /imports/{vhost}/acls:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    post:
      operationId: importACLs
      summary: "For polylog import: add Kafka's ACLs"
      parameters: [{name: dry_run, in: query, schema: {type: boolean}}]
      requestBody: {content: {application/json: {schema: {type: array, items: {type: object, additionalProperties: true}}}}}
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: object, additionalProperties: true, properties: {warnings: {type: array, items: {type: string}}}}}}}
        default: {$ref: "#/components/responses/Error"}
  /imports/{vhost}/messages:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    post:
      operationId: importMessages
      summary: "For polylog import: store AMQP messages in a queue or stream"
      parameters: [{name: dry_run, in: query, schema: {type: boolean}}]
      requestBody: {content: {application/octet-stream: {schema: {type: string, format: binary}}}}
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: object, properties: {messages: {type: integer, format: int64}, expires_ms: {type: integer, format: int64}, keeps_sections: {type: boolean}}}}}}
        default: {$ref: "#/components/responses/Error"}
  /imports/{vhost}/retained:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    post:
      operationId: importRetained
      summary: "For polylog import: set MQTT's retained messages"
      requestBody: {content: {application/json: {schema: {type: array, items: {type: object, additionalProperties: true}}}}}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/RetainedStored"}}}}
        default: {$ref: "#/components/responses/Error"}
  /imports/{vhost}/finish:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    post:
      operationId: finishImport
      summary: "For polylog import: open a topic to all writers"
      requestBody: {content: {application/json: {schema: {type: object, additionalProperties: true}}}}
      responses:
        "200": {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/ImportState"}}}}
        default: {$ref: "#/components/responses/Error"}
  /imports/{vhost}/topology:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    get:
      operationId: getImportTopology
      summary: "For polylog import: list the queues with their consumers, the exchanges and the bindings"
      parameters:
        - {name: bindings_since, in: query, description: "Asks only for the bindings' stamp, and for the bindings unless they have this stamp.", schema: {type: string}}
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: object, additionalProperties: true}}}}
        default: {$ref: "#/components/responses/Error"}
  /imports/{vhost}/agreed:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    get:
      operationId: getImportAgreed
      summary: "For polylog import: list the checksums of the objects that both brokers have had"
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: object, additionalProperties: true}}}}
        default: {$ref: "#/components/responses/Error"}
    post:
      operationId: changeImportAgreed
      summary: "For polylog import: add and remove such checksums"
      requestBody: {content: {application/json: {schema: {type: object, additionalProperties: true}}}}
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /imports/{vhost}/report:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    post:
      operationId: reportMove
      summary: "For polylog import: say how a move stands, or that it is over"
      requestBody: {content: {application/json: {schema: {type: object, additionalProperties: true}}}}
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /kafka-access:
    get:
      operationId: getKafkaAccess
      summary: "For polylog import: show how Kafka clients can reach a vhost on this node"
      parameters: [{name: vhost, in: query, schema: {type: string}}]
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: object, additionalProperties: true}}}}
        default: {$ref: "#/components/responses/Error"}
  /moves:
    get:
      operationId: listMoves
      summary: List what the imports that run beside an old broker have last reported
      parameters: [{name: brief, in: query, description: "Leave out the source, the rows and the clients.", schema: {type: boolean}}]
      responses:
        "200": {description: Done., content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/ImportReport"}}}}}
        default: {$ref: "#/components/responses/Error"}
  /moves/{vhost}:
    parameters:
      - $ref: "#/components/parameters/vhostInPath"
    delete:
      operationId: forgetMoves
      summary: Forget the reports of a vhost, and which broker it was joined with
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}

components:
  securitySchemes:
    password: {type: http, scheme: basic}
    token: {type: http, scheme: bearer, bearerFormat: JWT}

  responses:
    Error:
      description: >-
        400 for a wrong request, 401 for a missing login or right, 403 for an exclusive queue or an
        internal topic, 404, 409 for what is not possible now, and 503 if the node could not finish.
      content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}

  parameters:
    vhostInPath: {name: vhost, in: path, required: true, schema: {type: string}}
    topicInPath: {name: topic, in: path, required: true, schema: {type: string}}
    partitionInPath: {name: partition, in: path, required: true, schema: {type: integer, format: int64, minimum: 0}}
    offsetInPath: {name: offset, in: path, required: true, schema: {type: integer, format: int64, minimum: 0}}
    groupInPath: {name: group, in: path, required: true, schema: {type: string}}
    clientInPath: {name: client, in: path, required: true, schema: {type: string}}
    mqtt_topicInPath: {name: mqtt_topic, in: path, required: true, schema: {type: string}}
    exchangeInPath: {name: exchange, in: path, required: true, schema: {type: string}, description: The default exchange is amq.default.}
    componentInPath: {name: component, in: path, required: true, schema: {type: string}, description: "shovel, federation-upstream or bridge."}
    linkInPath: {name: link, in: path, required: true, schema: {type: string}}
    userInPath: {name: user, in: path, required: true, schema: {type: string}}
    page: {name: page, in: query, schema: {type: integer, format: int64, minimum: 1}, description: "Answers with one page, not with an array."}
    page_size: {name: page_size, in: query, schema: {type: integer, format: int64, minimum: 1, maximum: 500, default: 100}}
    name: {name: name, in: query, schema: {type: string}, description: "With page, only the names that contain this, in any letter case."}
    use_regex: {name: use_regex, in: query, schema: {type: boolean}, description: Takes name as a regular expression.}
    sort: {name: sort, in: query, schema: {type: string}, description: A field.}
    sort_reverse: {name: sort_reverse, in: query, schema: {type: boolean}}
    columns: {name: columns, in: query, schema: {type: string}, description: "Only these fields, with commas between."}
    queues: {name: queues, in: query, schema: {type: boolean}, description: Only queues and streams.}
    before: {name: before, in: query, schema: {type: string}, description: "Only the letters that a count has covered: its value next."}
    confirmed: {name: Polylog-Confirmed, in: header, schema: {type: string}, description: "The IDs of the accepted effects, or named, all or none. Any other effect is refused with 409."}
    failed: {name: failed, in: query, schema: {type: boolean}, description: Only the share groups with failed records.}
    behind: {name: behind, in: query, schema: {type: boolean}, description: Only the groups that fall behind.}
    hidden: {name: hidden, in: query, schema: {type: boolean}, description: "Adds exclusive, auto-delete and server-named queues."}
    partitions: {name: partitions, in: query, schema: {type: integer, format: int64, minimum: 1, maximum: 10000}}
    setting: {name: setting, in: query, schema: {type: array, items: {type: string}}, description: NAME=VALUE}
    partition: {name: partition, in: query, schema: {type: integer, format: int64, minimum: 0}}
    offset: {name: offset, in: query, schema: {type: integer, format: int64, minimum: 0}}
    count: {name: count, in: query, schema: {type: integer, format: int64, minimum: 1, maximum: 1000}, description: The most messages.}
    bytes: {name: bytes, in: query, schema: {type: integer, format: int64, minimum: 0, maximum: 1048576}, description: The most bytes of each body.}
    scan: {name: scan, in: query, schema: {type: integer, format: int64, minimum: 1, maximum: 200000, default: 200000}, description: The most records to go through.}
    next: {name: next, in: query, schema: {type: string}, description: From the answer before.}
    origin: {name: origin, in: query, schema: {type: string}, description: The queue in which a dead letter died last.}
    reason: {name: reason, in: query, schema: {type: string}, description: "Why it died, such as rejected, expired, maxlen or delivery_limit."}
    dry-run: {name: dry-run, in: query, schema: {type: boolean}, description: Changes nothing.}

  schemas:
    Encoding: {type: string, enum: [string, base64]}
    State: {type: string, enum: [ready, held, delayed, settled]}
    LinkStatus:
      type: object
      required: [vhost, name, component, kind, from, to, state, moved, undelivered, rate]
      properties:
        vhost: {type: string}
        name: {type: string}
        component: {type: string}
        kind: {type: string, enum: [shovel, federated-exchange, federated-queue, federation-upstream, bridge]}
        object: {type: string, description: The federated queue or exchange.}
        from: {type: string}
        to: {type: string}
        creator: {type: string}
        state: {type: string, enum: [running, waiting, paused]}
        reason: {type: string}
        since_ms: {type: integer, format: int64}
        node: {type: string}
        stuck: {type: boolean, description: The wait is a problem.}
        migrating: {type: string, description: The vhost whose migration the link would duplicate if its remote were the source.}
        peer:
          type: object
          description: Set if the link connects a vhost with the vhost of that name at another broker.
          required: [cluster, vhost]
          properties:
            cluster: {type: string}
            vhost: {type: string}
            queue: {type: string, description: The target queue if it differs from the source queue.}
            same_queue: {type: string, description: The name that both queues have.}
            client_id: {type: string, description: Set for an MQTT bridge. Its cluster is an address.}
            blocked: {type: boolean, description: The link waits because its remote is the source of a migration.}
        backlog: {type: integer, format: int64, description: Absent if it is not known.}
        moved: {type: integer, format: int64, description: Since this leader runs it.}
        undelivered: {type: integer, format: int64}
        rate: {type: number}
    TopicList:
      oneOf:
        - {type: array, items: {$ref: "#/components/schemas/ListedTopic"}}
        - allOf: [{$ref: "#/components/schemas/Page"}]
          required: [items]
          properties: {items: {type: array, items: {$ref: "#/components/schemas/ListedTopic"}}}
    GroupList:
      oneOf:
        - {type: array, items: {$ref: "#/components/schemas/ListedGroup"}}
        - allOf: [{$ref: "#/components/schemas/Page"}]
          required: [items]
          properties: {items: {type: array, items: {$ref: "#/components/schemas/ListedGroup"}}}
    SessionList:
      oneOf:
        - {type: array, items: {$ref: "#/components/schemas/Session"}}
        - allOf: [{$ref: "#/components/schemas/Page"}]
          required: [items]
          properties: {items: {type: array, items: {$ref: "#/components/schemas/Session"}}}
    RetainedList:
      oneOf:
        - {type: array, items: {$ref: "#/components/schemas/Retained"}}
        - allOf: [{$ref: "#/components/schemas/Page"}]
          required: [items]
          properties: {items: {type: array, items: {$ref: "#/components/schemas/Retained"}}}
    Error:
      type: object
      required: [error, reason]
      properties:
        error: {type: string}
        reason: {type: string}
        effects: {type: array, items: {$ref: "#/components/schemas/Effect"}}
    Preview:
      type: object
      required: [effects, dry_run]
      properties:
        effects: {type: array, items: {$ref: "#/components/schemas/Effect"}}
        dry_run: {type: boolean}
    Effect:
      type: object
      required: [id, kind, named, text]
      properties:
        id: {type: string}
        kind: {type: string, enum: [dropped, dead-lettered, overflow, limited, deleted, compacted, expires, skipped, replayed, consumers, sessions, link, access]}
        vhost: {type: string}
        name: {type: string}
        messages: {type: integer, format: int64}
        named: {type: boolean, description: The request itself asks for this effect.}
        text: {type: string}
    Grants:
      type: object
      required: [acls, mqtt_rules]
      properties:
        acls: {type: array, items: {$ref: "#/components/schemas/ACL"}}
        mqtt_rules: {type: array, items: {$ref: "#/components/schemas/MQTTRule"}}
    ACL:
      type: object
      required: [vhost, principal, host, kind, name, operation]
      properties:
        vhost: {type: string}
        principal: {type: string}
        host: {type: string}
        kind: {type: string}
        name: {type: string}
        operation: {type: string}
        prefixed: {type: boolean}
        deny: {type: boolean}
        revocable: {type: boolean, description: It is a write right or a read right.}
    MQTTRule:
      type: object
      required: [vhost, principal, access, filter]
      properties:
        vhost: {type: string}
        principal: {type: string}
        access: {type: string, enum: [read, write, readwrite, deny]}
        filter: {type: string}
    Matches:
      type: object
      required: [count, names]
      properties:
        count: {type: integer, format: int64}
        names: {type: array, items: {type: string}, description: The first ten.}
    TopicFailures:
      type: object
      required: [topic]
      properties:
        topic: {type: string}
        retrying: {type: integer, format: int64}
        dead_lettered: {type: integer, format: int64}
        parked: {type: integer, format: int64}
        obstacle: {type: string}
    Topic:
      type: object
      required: [name, kind, partitions, ack_policy, records, settings]
      properties:
        name: {type: string}
        kind: {type: string, enum: [queue, exclusive queue, stream, topic, implicit topic, internal topic]}
        partitions: {type: integer, format: int64}
        ack_policy: {type: string, enum: [delete, until-read, retain], description: The effective policy.}
        ack_policy_automatic: {type: boolean, description: "The queue has no policy of its own, and uses until-read only while it has readers."}
        records: {type: integer, format: int64, description: "In the log, settled or not."}
        settings: {type: object, additionalProperties: {type: string}, description: Those that the topic sets.}
        warnings: {type: array, items: {type: string}, description: Not in lists.}
        effects: {type: array, items: {$ref: "#/components/schemas/Effect"}}
        dry_run: {type: boolean, description: Only in a dry run of a change.}
        would_delete: {type: integer, format: int64, description: "In a dry run, the records that retention and the ack policy would delete now."}
        would_delete_unread: {type: integer, format: int64, description: The part of would_delete that a group or MQTT session has not read.}
    Queue:
      description: "A topic as AMQP consumers see it, on all nodes."
      type: object
      required: [ready, unacknowledged, delayed, consumers, paused, moved_to]
      properties:
        ready: {type: integer, format: int64}
        unacknowledged: {type: integer, format: int64}
        delayed: {type: integer, format: int64, description: Wait for a retry.}
        consumers: {type: integer, format: int64}
        paused: {type: boolean}
        moved_to: {type: string, description: "The group that has taken the queue over, or empty."}
        cutover: {$ref: "#/components/schemas/Cutover"}
    ListedTopic:
      type: object
      allOf: [{$ref: "#/components/schemas/Topic"}, {$ref: "#/components/schemas/Queue"}]
      required: [vhost, groups, lag]
      properties:
        type: {type: string, description: The queue type that AMQP clients see.}
        policy: {type: string, description: "The name of the policy that applies, or empty."}
        importing: {type: boolean, description: An import has begun and is not finished.}
        has_schema: {type: boolean, description: Its records are held to a schema.}
        bytes: {type: integer, format: int64, description: What the records take in the log.}
        in_rate: {type: number, description: "Records a second, by all protocols."}
        out_rate: {type: number, description: "Records a second: what AMQP consumers and its own share group take from a queue that is not moved, and otherwise what all protocols get."}
        amqp_out_rate: {type: number}
        kafka_out_rate: {type: number}
        mqtt_out_rate: {type: number}
        durable: {type: boolean}
        auto_delete: {type: boolean}
        features: {type: object, additionalProperties: true, description: "The TTLs, limits, dead-letter target, priorities and single active consumer that arguments and policies give a queue."}
        vhost: {type: string}
        groups: {type: integer, format: int64}
        lag: {type: integer, format: int64, description: Of the group that is furthest behind.}
    ShownTopic:
      type: object
      allOf: [{$ref: "#/components/schemas/Topic"}]
      required: [kafka_name, arguments, bindings, queue, groups, sessions]
      properties:
        kafka_name: {type: string}
        arguments: {type: object, additionalProperties: true}
        bindings: {type: array, items: {$ref: "#/components/schemas/TopicBinding"}}
        queue: {allOf: [{$ref: "#/components/schemas/Queue"}], nullable: true}
        groups: {type: array, items: {$ref: "#/components/schemas/GroupLag"}}
        sessions: {type: integer, format: int64, description: MQTT sessions that subscribe.}
        importing: {type: boolean, description: An import has begun and is not finished.}
        has_schema: {type: boolean, description: Its records are held to a schema.}
        priorities: {type: array, items: {type: integer, format: int64}, description: "The priority of each partition, in a queue with priorities."}
        remote: {$ref: "#/components/schemas/Remote"}
        slowest_reader:
          description: The reader for which until-read keeps the most acknowledged records.
          type: object
          required: [kind, records, bytes]
          properties:
            kind: {type: string, enum: [group, share group, MQTT session, import]}
            name: {type: string, description: Absent if the caller may not see it.}
            records: {type: integer, format: int64}
            bytes: {type: integer, format: int64, description: An estimate.}
        ends: {type: array, items: {$ref: "#/components/schemas/End"}, description: Summed over the running nodes since each started.}
        misses: {type: array, items: {$ref: "#/components/schemas/Miss"}, description: Summed as the ends are.}
        returns:
          type: object
          additionalProperties: {type: integer, format: int64}
          description: The deliveries that came back to the queue, by the reasons of docs/reference/metrics.md. Summed as the ends are.
        written_bytes:
          type: object
          additionalProperties: {type: integer, format: int64}
          description: The bytes that clients have sent to a direct topic, by the ways of docs/operate/direct-topics.md. Summed as the ends are.
        upload_ms: {type: integer, format: int64, description: "How long the last uploads took, on the slowest node that has written the direct topic."}
        counted_since_ms: {type: integer, format: int64, description: "From when on all running nodes have counted ends, misses, returns and written bytes."}
        groupless: {type: array, items: {type: string}, description: "The client ids of recent Kafka consumers without a group, for which the queue keeps acknowledged messages no longer than the replay window."}
    End:
      description: The messages that have ended in one way. docs/reference/metrics.md lists the reasons and outcomes.
      type: object
      required: [reason, outcome, messages]
      properties:
        reason: {type: string}
        outcome: {type: string}
        messages: {type: integer, format: int64}
    Miss:
      description: The records that were removed before one kind of reader came to them.
      type: object
      required: [reader, messages]
      properties:
        reader: {type: string}
        messages: {type: integer, format: int64}
    Remote:
      description: The part of a topic that is in the bucket. Only for a topic that has such records or asks for tiered storage.
      type: object
      required: [records, bytes, objects, local_bytes]
      properties:
        records: {type: integer, format: int64}
        bytes: {type: integer, format: int64}
        objects: {type: integer, format: int64}
        local_bytes: {type: integer, format: int64}
        stays_local: {type: string, description: Why no records move although the topic asks for that.}
        packed_bytes: {type: integer, format: int64, description: The part of bytes that is in packs.}
        not_direct: {type: string, description: Why remote.write=direct has no effect at present.}
    TopicBinding:
      type: object
      required: [exchange, key, arguments]
      properties:
        warnings: {type: array, items: {type: string}, description: Only when it is made.}
        exchange: {type: string}
        key: {type: string}
        arguments: {type: object, additionalProperties: true}
    QueueSetting:
      allOf: [{$ref: "#/components/schemas/SettingValue"}]
      required: [name]
      properties:
        name: {type: string, description: As the key of a policy.}
        overrides: {type: array, items: {$ref: "#/components/schemas/SettingValue"}, description: The values that are not in force.}
    SettingValue:
      type: object
      required: [value, origin]
      properties:
        value: {description: "A number, a text or a boolean."}
        origin: {type: string, enum: [argument, policy, operator_policy, setting, default, move]}
        policy: {type: string, description: The name of the policy or operator policy.}
    Settings:
      type: object
      required: [settings]
      properties:
        settings: {type: array, items: {$ref: "#/components/schemas/Setting"}}
    Setting:
      type: object
      required: [name, value, default, is_set, has_effect, about]
      properties:
        name: {type: string}
        value: {type: string}
        default: {type: string}
        is_set: {type: boolean}
        has_effect: {type: boolean}
        about: {type: string}
    Offsets:
      type: object
      required: [partition_count, partitions, holders]
      properties:
        partition_count: {type: integer, format: int64}
        partitions: {type: array, items: {$ref: "#/components/schemas/Partition"}}
        holders: {type: array, items: {$ref: "#/components/schemas/Holder"}, description: "The 100 largest, of all partitions."}
    States:
      description: Records by their state in the queue. Kafka's markers and aborted records count too.
      type: object
      required: [settled, held, ready, delayed]
      properties:
        settled: {type: integer, format: int64}
        held: {type: integer, format: int64}
        ready: {type: integer, format: int64}
        delayed: {type: integer, format: int64}
    Partition:
      type: object
      allOf: [{$ref: "#/components/schemas/States"}]
      required: [partition, first, end, cursor, buckets, groups, sessions]
      properties:
        partition: {type: integer, format: int64}
        first: {type: integer, format: int64}
        end: {type: integer, format: int64}
        cursor: {type: integer, format: int64, description: The offset after the last one that AMQP consumers were given.}
        first_local: {type: integer, format: int64, description: Only if the records below it are in the bucket. Small writes to a direct topic may still be local.}
        buckets: {type: array, items: {$ref: "#/components/schemas/Bucket"}}
        groups: {type: array, items: {$ref: "#/components/schemas/GroupPlace"}}
        sessions: {type: array, items: {$ref: "#/components/schemas/SessionPlace"}, description: "The 20 furthest behind among the first 1,000 subscriptions."}
    Bucket:
      type: object
      allOf: [{$ref: "#/components/schemas/States"}]
      required: [from, to]
      properties:
        from: {type: integer, format: int64}
        to: {type: integer, format: int64}
    GroupPlace:
      type: object
      allOf: [{$ref: "#/components/schemas/GroupLag"}]
      required: [committed]
      properties:
        committed: {type: integer, format: int64, description: "-1 if there is none."}
    SessionPlace:
      description: Where a persistent session or a shared subscription stood when it was last saved.
      type: object
      required: [client_id, share, connected, offset, lag]
      properties:
        client_id: {type: string}
        share: {type: string}
        connected: {type: boolean}
        offset: {type: integer, format: int64}
        lag: {type: integer, format: int64, description: "Records, whether or not they match its filters."}
    Holding:
      type: object
      required: [holder, node, messages]
      properties:
        holder: {type: string}
        node: {type: string}
        messages: {type: integer, format: int64}
    Holder:
      type: object
      allOf: [{$ref: "#/components/schemas/Holding"}, {$ref: "#/components/schemas/HolderConnection"}]
      required: [since_ms, deliveries_max, ranges]
      properties:
        deliveries_max: {type: integer, format: int64, description: Of the message that was delivered most often.}
        since_ms: {type: integer, format: int64}
        ranges: {type: array, items: {$ref: "#/components/schemas/HeldRange"}, description: The first 20.}
    HeldRange:
      type: object
      required: [partition, from, to]
      properties:
        partition: {type: integer, format: int64}
        from: {type: integer, format: int64}
        to: {type: integer, format: int64}
    Body:
      type: object
      required: [body, body_encoding, body_bytes]
      properties:
        body: {type: string, description: Its beginning.}
        body_encoding: {$ref: "#/components/schemas/Encoding"}
        body_bytes: {type: integer, format: int64, description: Of the whole body.}
    Decoded:
      description: A key or a body as its schema reads it.
      type: object
      required: [schema_id, schema_type, json, bytes]
      properties:
        schema_id: {type: integer, format: int64}
        schema_type: {type: string, enum: [AVRO, JSON, PROTOBUF]}
        json: {type: string, description: Its beginning.}
        bytes: {type: integer, format: int64, description: Of the whole JSON.}
    Content:
      description: A message as an AMQP consumer gets it.
      type: object
      allOf: [{$ref: "#/components/schemas/Body"}]
      required: [exchange, routing_key, properties]
      properties:
        exchange: {type: string}
        routing_key: {type: string}
        properties: {type: object, additionalProperties: true}
    Stored:
      type: object
      allOf: [{$ref: "#/components/schemas/Content"}]
      required: [partition, offset, time_ms]
      properties:
        partition: {type: integer, format: int64}
        offset: {type: integer, format: int64}
        time_ms: {type: integer, format: int64}
        binary_headers: {type: array, items: {type: string}, description: The names of the headers that are bytes in base64.}
    Message:
      type: object
      allOf: [{$ref: "#/components/schemas/Stored"}]
      required: [key]
      properties:
        key: {type: string, nullable: true, description: The record's key.}
        key_encoding: {$ref: "#/components/schemas/Encoding"}
        decoded: {$ref: "#/components/schemas/Decoded"}
        key_decoded: {$ref: "#/components/schemas/Decoded"}
    Found:
      type: object
      allOf: [{$ref: "#/components/schemas/Message"}]
      required: [state]
      properties:
        state: {$ref: "#/components/schemas/State"}
        holder: {type: string}
        due_ms: {type: integer, format: int64, description: When a delayed message is retried.}
        returns: {type: integer, format: int64}
        failures: {type: integer, format: int64}
        death: {$ref: "#/components/schemas/Death"}
        waited: {type: boolean, description: The death was only the end of a wait in a delay queue.}
    Death:
      description: Where and why a dead letter died last.
      type: object
      required: [queue, reason, count, time_ms]
      properties:
        queue: {type: string}
        reason: {type: string}
        count: {type: integer, format: int64, description: Deaths in that queue for that reason.}
        time_ms: {type: integer, format: int64, description: Of the first of them.}
    Viewed:
      description: Body and key are the same in all protocols.
      type: object
      allOf: [{$ref: "#/components/schemas/Found"}]
      required: [kafka, mqtt, readers]
      properties:
        readers: {type: array, items: {$ref: "#/components/schemas/ReaderState"}}
        kafka: {$ref: "#/components/schemas/KafkaView"}
        mqtt: {allOf: [{$ref: "#/components/schemas/MQTTView"}], nullable: true}
    Traced:
      description: Only what this call went through. The field remaining is an upper bound, without delayed and parked messages.
      type: object
      allOf: [{$ref: "#/components/schemas/Scanned"}]
      required: [messages, unsearched, since_ms]
      properties:
        messages: {type: array, items: {$ref: "#/components/schemas/TracedMessage"}}
        unsearched: {type: array, items: {$ref: "#/components/schemas/Unsearched"}}
        since_ms: {type: integer, format: int64, description: Older messages are searched only if they still wait.}
    TracedMessage:
      type: object
      required: [place, partition, offset, time_ms, protocol, readers]
      properties:
        place: {type: string, enum: [topic, delayed, parked], description: "Only a message in a topic has a partition, an offset and readers."}
        topic: {type: string}
        exchange: {type: string, description: That delays the message.}
        partition: {type: integer, format: int64}
        offset: {type: integer, format: int64}
        time_ms: {type: integer, format: int64, description: "The record's timestamp, or when a delayed message is due."}
        protocol: {type: string, description: In whose form the message is stored.}
        capture: {type: boolean, description: The topic is a capture topic.}
        header: {type: string, description: That has the id. Absent if the key has it.}
        death: {$ref: "#/components/schemas/Death"}
        waited: {type: boolean, description: The death was only the end of a wait in a delay queue.}
        readers: {type: array, items: {$ref: "#/components/schemas/ReaderState"}}
    Unsearched:
      type: object
      required: [reason, text]
      properties:
        reason: {type: string, enum: [rights, exclusive, bucket, transaction, damage, schema]}
        topic: {type: string}
        text: {type: string}
    ReaderState:
      type: object
      allOf: [{$ref: "#/components/schemas/HolderConnection"}]
      required: [kind, state, detail]
      properties:
        kind: {type: string, enum: [queue, group, share group, MQTT]}
        name: {type: string, description: Of a group.}
        state: {type: string, enum: [ready, held, retrying, parked, dead-lettered, settled, moved, read, passed, not read yet, unknown]}
        detail: {type: string, description: The other fields in words. It continues the state and the holder's name.}
        holder: {type: string}
        node: {type: string}
        since_ms: {type: integer, format: int64, description: When the holder took the message.}
        deliveries: {type: integer, format: int64}
        due_ms: {type: integer, format: int64, description: Of a retry.}
        behind: {type: integer, format: int64, description: The records that the reader has before this one.}
        sessions: {$ref: "#/components/schemas/Reception"}
    HolderConnection:
      description: Absent if the connection has ended, if its node is silent, or if the user may not see it.
      type: object
      properties:
        connection: {type: string, description: Its name in /api/connections.}
        connection_name: {type: string, description: What the client calls itself.}
    Reception:
      description: The MQTT sessions whose filters match, by what they have last saved. A shared subscription counts as one.
      type: object
      required: [past, unacknowledged, waiting, offline, refused, unsaved, more]
      properties:
        past: {type: integer, format: int64, description: "They got it, skipped it, or subscribed later."}
        sent: {type: integer, format: int64, description: "If some are past it: to how many the running nodes remember to have sent it."}
        unacknowledged: {type: integer, format: int64}
        waiting: {type: integer, format: int64}
        offline: {type: integer, format: int64, description: Among the waiting.}
        refused: {type: integer, format: int64, description: They may not read it.}
        unsaved: {type: integer, format: int64, description: "They end with their connection, and save no position."}
        more: {type: boolean, description: Further sessions were not counted.}
    KafkaView:
      type: object
      required: [topic, partition, offset, timestamp_ms, headers, tombstone]
      properties:
        topic: {type: string}
        partition: {type: integer, format: int64}
        offset: {type: integer, format: int64}
        timestamp_ms: {type: integer, format: int64}
        headers: {type: array, items: {$ref: "#/components/schemas/KafkaHeader"}}
        tombstone: {type: boolean}
    KafkaHeader:
      type: object
      required: [key, value]
      properties:
        key: {type: string}
        value: {type: string, nullable: true}
        value_encoding: {$ref: "#/components/schemas/Encoding"}
    MQTTProperties:
      type: object
      required: [qos, retain, user_properties]
      properties:
        qos: {type: integer, format: int64}
        retain: {type: boolean}
        user_properties: {type: array, items: {$ref: "#/components/schemas/UserProperty"}}
        content_type: {type: string}
        response_topic: {type: string}
        correlation_data: {type: string}
        correlation_data_encoding: {$ref: "#/components/schemas/Encoding"}
        expiry_seconds: {type: integer, format: int64}
    UserProperty:
      type: object
      required: [name, value]
      properties:
        name: {type: string}
        value: {type: string}
    MQTTView:
      type: object
      allOf: [{$ref: "#/components/schemas/MQTTProperties"}]
      required: [topic]
      properties:
        topic: {type: string}
    Continued:
      type: object
      required: [done, next]
      properties:
        done: {type: boolean}
        next: {type: string, description: The parameter next of the following call.}
    Scanned:
      type: object
      allOf: [{$ref: "#/components/schemas/Continued"}]
      required: [scanned, remaining]
      properties:
        scanned: {type: integer, format: int64, description: Records that this call went through.}
        remaining: {type: integer, format: int64, description: Records that further calls would go through.}
    Searched:
      type: object
      allOf: [{$ref: "#/components/schemas/Scanned"}]
      required: [messages]
      properties:
        messages: {type: array, items: {$ref: "#/components/schemas/Found"}}
        removed: {type: integer, format: int64, description: Records that were deleted before a continued forward search reached them.}
    Tailed:
      type: object
      required: [messages, removed, next]
      properties:
        messages: {type: array, items: {$ref: "#/components/schemas/Message"}}
        removed: {type: integer, format: int64, description: Records that left the log unseen.}
        next: {type: string}
    Peeked:
      type: object
      required: [messages, more]
      properties:
        messages: {type: array, items: {$ref: "#/components/schemas/Stored"}}
        more: {type: boolean}
    DelayedList:
      type: object
      required: [messages, more]
      properties:
        messages: {type: array, items: {$ref: "#/components/schemas/Delayed"}}
        more: {type: boolean}
    Delayed:
      type: object
      allOf: [{$ref: "#/components/schemas/Content"}]
      required: [due_ms]
      properties:
        due_ms: {type: integer, format: int64}
        held_by: {type: string, description: The exchange of an AMQP message.}
        topic: {type: string, description: Of a Kafka record.}
    LetterQueues:
      type: object
      allOf: [{$ref: "#/components/schemas/Continued"}]
      required: [queues]
      properties:
        queues: {type: array, items: {$ref: "#/components/schemas/LetterQueue"}}
    LetterQueue:
      type: object
      required: [name, ready]
      properties:
        name: {type: string}
        ready: {type: integer, format: int64, description: Dead letters or not.}
    CountedLetters:
      description: Only what this call went through.
      type: object
      allOf: [{$ref: "#/components/schemas/Scanned"}]
      required: [origins, others]
      properties:
        origins: {type: array, items: {$ref: "#/components/schemas/Origin"}}
        others: {type: integer, format: int64, description: Ready messages that are no dead letters.}
    Origin:
      type: object
      required: [queue, reason, messages, deaths_max, first_ms, last_ms]
      properties:
        queue: {type: string}
        reason: {type: string}
        messages: {type: integer, format: int64}
        deaths_max: {type: integer, format: int64}
        waited: {type: boolean, description: "The origin is a delay queue, so these messages have not failed."}
        first_ms: {type: integer, format: int64}
        last_ms: {type: integer, format: int64}
    Redriven:
      type: object
      required: [moved, no_origin, other_origin, origin_gone, origin_full]
      properties:
        moved: {type: integer, format: int64}
        no_origin: {type: integer, format: int64}
        other_origin: {type: integer, format: int64, description: Or another reason.}
        origin_gone: {type: integer, format: int64}
        origin_full: {type: integer, format: int64}
        invalid: {type: integer, format: int64, description: The letters that do not fit the schema of their origin.}
    Dropped:
      type: object
      required: [dropped]
      properties:
        dropped: {type: integer, format: int64}
    Replayed:
      type: object
      required: [replayed]
      properties:
        replayed: {type: integer, format: int64}
    Unsettled:
      type: object
      required: [requeued, delayed]
      properties:
        held: {type: array, items: {$ref: "#/components/schemas/Holding"}}
        requeued: {type: integer, format: int64}
        delayed: {type: integer, format: int64}
    Purged:
      type: object
      required: [purged]
      properties:
        purged: {type: integer, format: int64, description: "Ready, or waiting for a retry."}
        parked: {type: integer, format: int64, description: Dead letters that no target had taken.}
        undelivered: {type: integer, format: int64, description: The queue's messages in __undelivered.}
        dry_run: {type: boolean}
        warnings: {type: array, items: {type: string}}
    History:
      type: object
      description: The series have one length, and the newest values are the last.
      required: [step_ms, ready, unacknowledged, in_rate, out_rate]
      properties:
        step_ms: {type: integer, format: int64}
        ready: {type: array, items: {type: number}}
        unacknowledged: {type: array, items: {type: number}}
        in_rate: {type: array, items: {type: number}}
        out_rate: {type: array, items: {type: number}, description: "As in the list of topics."}
    GroupSettings:
      type: object
      required: [name, settings]
      properties:
        name: {type: string}
        settings: {type: object, additionalProperties: {type: string}, description: Those that the group has set.}
    GroupHistory:
      type: object
      required: [step_ms, lag]
      properties:
        step_ms: {type: integer, format: int64}
        lag: {type: array, items: {type: integer, format: int64}, description: "The newest value is the last. Empty unless the group is among the 1,000 busiest, and the user may see all its topics."}
        behind_rate: {type: number, description: "Records a second by which the group falls behind, if it does."}
    Disks:
      type: object
      required: [nodes, topics, more_topics, more_bytes]
      properties:
        nodes: {type: array, items: {$ref: "#/components/schemas/NodeDisk"}, description: The fullest first.}
        topics: {type: array, items: {$ref: "#/components/schemas/TopicSize"}, description: The largest first.}
        more_topics: {type: integer, format: int64}
        more_bytes: {type: integer, format: int64}
        warnings: {type: array, items: {type: string}}
    NodeDisk:
      type: object
      required: [name, running, full, free_bytes, free_min_bytes]
      properties:
        name: {type: string}
        running: {type: boolean}
        full: {type: boolean, description: The disk blocks publishers.}
        free_bytes: {type: integer, format: int64}
        free_min_bytes: {type: integer, format: int64, description: 0 without a disk alarm.}
        bytes:
          type: object
          required: [size, topics, dead, replicated_log, reserves, set_aside, other_files, outside]
          properties:
            size: {type: integer, format: int64, description: Of the file system.}
            topics: {type: integer, format: int64}
            dead: {type: integer, format: int64, description: Deleted and not cleaned yet.}
            replicated_log: {type: integer, format: int64}
            reserves: {type: integer, format: int64}
            set_aside: {type: integer, format: int64}
            other_files: {type: integer, format: int64}
            outside: {type: integer, format: int64, description: Not in the data directory.}
    TopicSize:
      type: object
      required: [vhost, name, kind, ack_policy, records, bytes]
      properties:
        vhost: {type: string}
        name: {type: string}
        kind: {type: string}
        ack_policy: {type: string}
        records: {type: integer, format: int64}
        bytes: {type: integer, format: int64, description: Without the records in the bucket.}
    Paused:
      type: object
      required: [queue, paused]
      properties:
        queue: {type: string}
        paused: {type: boolean}
        unsettled: {$ref: "#/components/schemas/Unsettled"}
    Moved:
      type: object
      required: [queue, dry_run, already, partitions, unsettled, paused_ms, ack_policy]
      properties:
        queue: {type: string}
        with: {type: array, items: {type: string}, description: The other queues of the move.}
        to_group: {type: string}
        from_group: {type: string}
        dry_run: {type: boolean}
        already: {type: boolean}
        taken_over: {type: boolean, description: The queue had not been moved to the group that it is taken from.}
        partitions: {type: array, items: {$ref: "#/components/schemas/MovedPartition"}}
        unsettled: {$ref: "#/components/schemas/Unsettled"}
        paused_ms: {type: integer, format: int64}
        warnings: {type: array, items: {type: string}, description: What the move waits for or costs.}
        ack_policy: {type: string}
        topics: {type: array, items: {$ref: "#/components/schemas/MovedTopic"}, description: The event topics of a cutover.}
        copied: {type: integer, format: int64, description: Unread records that a rollback has copied to the queue.}
        skipped: {type: integer, format: int64}
    MovedTopic:
      type: object
      required: [name, partitions]
      properties:
        name: {type: string}
        partitions: {type: array, items: {$ref: "#/components/schemas/MovedPartition"}}
    Cutover:
      type: object
      required: [group, topics]
      properties:
        lag: {type: integer, format: int64, description: "The group's lag in these topics, if the caller may describe the group and the topics."}
        group: {type: string}
        topics: {type: array, items: {type: string}}
    MovedPartition:
      type: object
      required: [offset, previous, waiting]
      properties:
        offset: {type: integer, format: int64, description: Where the new side begins.}
        previous: {type: integer, format: int64, description: "The group's offset before, or -1."}
        waiting: {type: integer, format: int64}
    Plan:
      type: object
      required: [vhosts]
      properties:
        vhosts: {type: array, items: {$ref: "#/components/schemas/PlannedVhost"}}
    PlannedVhost:
      type: object
      description: Each command is a list of arguments for polylog.
      required: [name, login, setup, queues, producers, finish]
      properties:
        name: {type: string}
        migration: {type: string, description: A warning while a migration into the vhost has not finished.}
        login: {type: string}
        done: {type: array, items: {type: string}}
        before_setup: {type: string, description: A warning about users whose patterns match new topics.}
        setup: {type: array, items: {type: array, items: {type: string}}}
        queues: {type: array, items: {$ref: "#/components/schemas/PlannedQueue"}}
        producers: {type: array, items: {$ref: "#/components/schemas/PlannedProducer"}, description: The first match counts.}
        publishers: {type: array, items: {$ref: "#/components/schemas/RecentPublisher"}}
        finish: {type: array, items: {type: array, items: {type: string}}}
        notes: {type: array, items: {type: string}}
    RecentPublisher:
      type: object
      description: The latest AMQP or STOMP publish with one routing key.
      required: [exchange, key, last]
      properties:
        exchange: {type: string}
        key: {type: string}
        user: {type: string}
        content_type: {type: string}
        last: {type: integer, format: int64, description: Unix ms.}
        topic: {type: string, description: The topic to which its producer switches.}
        wildcards: {type: array, items: {type: string}, description: The wildcard binding keys that match it.}
    PlannedQueue:
      type: object
      required: [name]
      properties:
        name: {type: string}
        stays: {type: string, enum: [stream, temporary, delay, link]}
        dead_letter_queue: {type: boolean, description: "It gets only rejected messages, so its switch is optional."}
        done: {type: boolean}
        share: {type: array, items: {type: array, items: {type: string}}, description: "Present if the queue's share group is the first choice. The commands to run before its first member starts."}
        share_switch: {type: string, description: How the workers are replaced.}
        shared: {type: boolean, description: The queue's share group exists.}
        group: {type: string}
        topics: {type: array, items: {type: string}}
        scale: {type: array, items: {type: array, items: {type: string}}}
        switch: {type: array, items: {type: array, items: {type: string}}}
        rollback: {type: array, items: {type: array, items: {type: string}}}
        loses: {type: array, items: {type: string}}
        advice: {type: array, items: {type: string}}
    PlannedProducer:
      type: object
      required: [exchange, topic, route_key]
      properties:
        exchange: {type: string}
        key: {type: string, description: A binding key. An entry without one matches every routing key.}
        topic: {type: string}
        route_key: {type: string, description: The topic's route.key.}
    Pairing:
      type: object
      required: [exchange, topic_per]
      properties:
        exchange: {type: string}
        topic_per: {type: string, enum: [key, exchange]}
        match: {type: string}
        partitions: {type: integer, format: int64}
        settings: {type: object, additionalProperties: {type: string}}
        wildcards: {type: object, additionalProperties: {type: string}, description: The binding keys of the topics for wildcards.}
    Paired:
      type: object
      allOf: [{$ref: "#/components/schemas/Pairing"}]
      required: [created, changed, unchanged, dry_run]
      properties:
        created: {type: array, items: {type: string}}
        changed: {type: array, items: {type: string}}
        unchanged: {type: array, items: {type: string}}
        warnings: {type: array, items: {type: string}}
        dry_run: {type: boolean}
    Unpaired:
      type: object
      required: [exchange, topics, dry_run]
      properties:
        exchange: {type: string}
        topics: {type: array, items: {type: string}}
        warnings: {type: array, items: {type: string}}
        dry_run: {type: boolean}
    PairingProgress:
      type: object
      required: [topics, services]
      properties:
        pairing: {$ref: "#/components/schemas/Pairing"}
        problem: {type: string}
        topics: {type: array, items: {$ref: "#/components/schemas/ConnectedTopic"}}
        services: {type: array, items: {$ref: "#/components/schemas/Service"}}
        omitted: {type: integer, format: int64, description: Queues and groups beyond the first 200 of each.}
    ConnectedTopic:
      type: object
      required: [name, bound, routed]
      properties:
        name: {type: string}
        bound: {type: boolean}
        routed: {type: boolean}
        problem: {type: string}
    Service:
      description: "A queue, or a group with the queues that are cut over to it."
      type: object
      required: [ready]
      properties:
        queues: {type: array, items: {type: string}}
        ready: {type: integer, format: int64}
        group: {$ref: "#/components/schemas/GroupLag"}
        topics: {type: array, items: {type: string}}
        lacking: {type: array, items: {type: string}, description: Paired topics that the cutover should include.}
    GroupLag:
      type: object
      required: [name, members, lag]
      properties:
        name: {type: string}
        members: {type: integer, format: int64}
        lag: {type: integer, format: int64}
        missed: {type: integer, format: int64, description: Records that were deleted before the group read them.}
        competes: {type: boolean, description: "Only in a topic's list of groups, and as in Progress."}
    ListedGroup:
      type: object
      allOf: [{$ref: "#/components/schemas/GroupLag"}]
      required: [vhost, topics]
      properties:
        type: {type: string, enum: [classic, consumer, share]}
        vhost: {type: string}
        topics: {type: array, items: {type: string}}
        behind_rate: {type: number, description: "Records a second by which the group falls behind, if it does."}
        rolled_back: {type: boolean, description: Queues have taken over again from the group.}
        failures: {type: array, items: {$ref: "#/components/schemas/TopicFailures"}}
    Group:
      type: object
      required: [name, members, topics]
      properties:
        type: {type: string, enum: [classic, consumer, share]}
        name: {type: string}
        state: {type: string, description: "As Kafka names it, such as Stable. Absent if the group's coordinator does not answer."}
        members: {type: array, items: {$ref: "#/components/schemas/Member"}}
        topics: {type: array, items: {$ref: "#/components/schemas/Progress"}}
    Member:
      type: object
      required: [client_id, host]
      properties:
        client_id: {type: string}
        host: {type: string}
        partitions:
          description: "By topic. Absent if the member has none, as while a classic group rebalances."
          type: object
          additionalProperties: {type: array, items: {type: integer, format: int64}}
    Progress:
      type: object
      required: [topic, lag, partitions]
      properties:
        topic: {type: string}
        lag: {type: integer, format: int64}
        partitions: {type: array, items: {$ref: "#/components/schemas/Position"}}
        missed: {type: integer, format: int64, description: Records that were deleted before the group read them.}
        competes: {type: boolean, description: "The group is the share group of this queue's name. It has no position of its own, and cannot be reset."}
        rolled_back: {type: boolean, description: A queue has taken over again from the group.}
        retrying: {type: integer, format: int64, description: Records of a share group that wait for a delayed retry.}
        dead_lettered: {type: integer, format: int64, description: Records of a share group that were dead-lettered and not redriven.}
        parked: {type: integer, format: int64, description: Records of a share group whose dead letters cannot be written yet.}
        obstacle: {type: string, description: Why the dead-letter topic does not take the parked records.}
    GroupRedriven:
      type: object
      required: [redriven, gone]
      properties:
        redriven: {type: integer, format: int64}
        gone: {type: integer, format: int64, description: Failed records that the topic no longer has.}
    Position:
      type: object
      required: [committed, end, lag]
      properties:
        committed: {type: integer, format: int64, description: "-1 if there is none."}
        end: {type: integer, format: int64}
        lag: {type: integer, format: int64, description: Records in the log from committed on.}
        missed: {type: integer, format: int64, description: Records that were deleted before the group read them.}
    Reset:
      type: object
      required: [before, after, dry_run]
      properties:
        before: {$ref: "#/components/schemas/Progress"}
        after: {$ref: "#/components/schemas/Progress"}
        dry_run: {type: boolean}
        warnings: {type: array, items: {type: string}, description: The partitions whose target lies among deleted messages.}
        effects: {type: array, items: {$ref: "#/components/schemas/Effect"}}
    Session:
      type: object
      required: [vhost, name, user, connected, node, persistent, expiry_seconds, has_will, subscription_count, subscriptions]
      properties:
        vhost: {type: string}
        name: {type: string, description: The client id.}
        user: {type: string}
        connected: {type: boolean}
        node: {type: string}
        persistent: {type: boolean}
        expiry_seconds: {type: integer, format: int64, description: "4294967295 is never."}
        left_ms: {type: integer, format: int64}
        expires_ms: {type: integer, format: int64}
        has_will: {type: boolean}
        subscription_count: {type: integer, format: int64}
        subscriptions: {type: array, items: {$ref: "#/components/schemas/Subscription"}, description: The first 100.}
        backlog: {$ref: "#/components/schemas/Backlog"}
    Backlog:
      description: "The records after a session's saved positions, whether or not they match its filters. Not in lists."
      type: object
      required: [records, topics]
      properties:
        records: {type: integer, format: int64}
        topics: {type: array, items: {$ref: "#/components/schemas/TopicLag"}, description: The 100 largest.}
    TopicLag:
      type: object
      required: [topic, lag]
      properties:
        topic: {type: string}
        lag: {type: integer, format: int64}
    Subscription:
      type: object
      required: [filter, qos]
      properties:
        filter: {type: string}
        qos: {type: integer, format: int64}
    Retained:
      type: object
      allOf: [{$ref: "#/components/schemas/Body"}, {$ref: "#/components/schemas/MQTTProperties"}]
      required: [vhost, name, time_ms]
      properties:
        vhost: {type: string}
        name: {type: string, description: The MQTT topic.}
        time_ms: {type: integer, format: int64}
    Route:
      type: object
      required: [queues, exchanges, bindings, alternates, delayed_by, mqtt_subscribers]
      properties:
        queues: {type: array, items: {type: string}}
        exchanges: {type: array, items: {type: string}, description: In the order in which the message reaches them.}
        bindings: {type: array, items: {$ref: "#/components/schemas/Binding"}, description: Those that match.}
        alternates: {type: array, items: {$ref: "#/components/schemas/Link"}}
        captures: {type: array, items: {type: string}, description: The capture topics that would store the message. Absent if there are none.}
        cut_over: {type: object, additionalProperties: {type: string}, description: "The queues that would not get the message, each with the group that reads it instead."}
        delayed_by: {type: array, items: {type: string}}
        mqtt_subscribers: {type: boolean}
    Link:
      type: object
      required: [source, destination]
      properties:
        source: {type: string}
        destination: {type: string}
    Binding:
      type: object
      allOf: [{$ref: "#/components/schemas/Link"}]
      required: [vhost, destination_type, routing_key, arguments, properties_key]
      properties:
        vhost: {type: string}
        destination_type: {type: string, enum: [queue, exchange]}
        routing_key: {type: string}
        arguments: {type: object, additionalProperties: true}
        properties_key: {type: string}
    Tier:
      type: object
      required: [url, cluster_id, role, round, objects, bytes, dead_objects, unswept_objects, missing_objects, snapshot_interval_ms]
      properties:
        url: {type: string}
        cluster_id: {type: string}
        role: {type: string, enum: [owner, copy, unknown], description: A copy only reads the bucket.}
        round: {type: integer, format: int64}
        problem: {type: string, description: Why the role is not that of the owner.}
        objects: {type: integer, format: int64, description: Those with live records.}
        bytes: {type: integer, format: int64}
        dead_objects: {type: integer, format: int64, description: Those that wait for their deletion.}
        unswept_objects: {type: integer, format: int64, description: The dead objects that no sweep has found yet.}
        missing_objects: {type: integer, format: int64, description: As of the last sweep.}
        waiting_bytes: {type: integer, format: int64, description: Due and not uploaded by any node. Absent if no leader answers.}
        upload_problem: {type: string}
        direct_problem: {type: string, description: Why a node writes direct topics through the log.}
        packed_bytes: {type: integer, format: int64, description: Of live records in packs. They are no part of bytes.}
        request_problem: {type: string, description: The first failure when this node tried each kind of request.}
        versioned: {type: boolean, description: The bucket keeps deleted objects as versions.}
        snapshot_interval_ms: {type: integer, format: int64}
        snapshot: {$ref: "#/components/schemas/TierSnapshot"}
    TierGivenUp:
      type: object
      required: [object, missing, records, count, dry_run]
      properties:
        object: {type: string}
        missing: {type: boolean, description: Otherwise it is damaged.}
        records:
          type: object
          required: [vhost, topic, partition, from, to]
          properties:
            vhost: {type: string}
            topic: {type: string}
            partition: {type: integer}
            from: {type: integer, format: int64}
            to: {type: integer, format: int64}
        count: {type: integer, format: int64, description: The records that go.}
        parts:
          type: array
          description: All ranges that go, of which records is the first. Only a pack has several.
          items:
            type: object
            required: [vhost, topic, partition, from, to, count]
            properties:
              vhost: {type: string}
              topic: {type: string}
              partition: {type: integer}
              from: {type: integer, format: int64}
              to: {type: integer, format: int64}
              count: {type: integer, format: int64}
        dry_run: {type: boolean}
    TierSnapshot:
      type: object
      required: [time, age_ms, bytes]
      properties:
        time: {type: integer, format: int64}
        age_ms: {type: integer, format: int64}
        bytes: {type: integer, format: int64}
    TierJob:
      type: object
      required: [id, kind, node, done, done_bytes, total_bytes, objects, bytes, lost, findings]
      properties:
        id: {type: string}
        kind: {type: string, enum: [check, snapshot]}
        node: {type: string}
        done: {type: boolean}
        error: {type: string}
        done_bytes: {type: integer, format: int64}
        total_bytes: {type: integer, format: int64}
        snapshot: {$ref: "#/components/schemas/TierSnapshot"}
        objects: {type: integer, format: int64, description: Those that a check has verified.}
        bytes: {type: integer, format: int64}
        packed_bytes: {type: integer, format: int64, description: What a check has verified in packs.}
        lost: {type: integer, format: int64, description: Objects that are missing or damaged.}
        findings:
          type: array
          description: The first 1,000 of the lost objects. A pack is listed once for each partition.
          items:
            type: object
            required: [object, missing]
            properties:
              object: {type: string}
              missing: {type: boolean}
              records:
                type: object
                description: Absent for a part of a snapshot.
                required: [vhost, topic, partition, from, to]
                properties:
                  vhost: {type: string}
                  topic: {type: string}
                  partition: {type: integer}
                  from: {type: integer, format: int64}
                  to: {type: integer, format: int64, description: The offset behind the last.}
    UserChange:
      type: object
      properties:
        password: {type: string}
        password_hash: {type: string}
        hashing_algorithm: {type: string}
        tags: {type: array, items: {type: string}}
        expected_tags: {type: array, items: {type: string}, description: The answer is 412 if the user has other tags.}
    File:
      type: object
      required: [file]
      properties:
        file: {type: string}
    ImportReport:
      type: object
      description: A move in one vhost. "Here" is Polylog, and "there" the old broker.
      required: [vhost, kind, source, age_ms, late, rows, clients]
      properties:
        vhost: {type: string}
        kind: {type: string, enum: [rabbitmq, kafka]}
        source: {type: string}
        age_ms: {type: integer, format: int64}
        late: {type: boolean, description: No import has reported for over a minute.}
        source_id: {type: string, description: The source's cluster ID.}
        look_ms: {type: integer, format: int64, description: How long the import takes to notice a change in an idle queue or topic.}
        read_ms: {type: integer, format: int64, description: How old the readings behind the verdicts were when the report was sent.}
        rows:
          type: array
          items:
            type: object
            required: [kind, name, consumers_here, consumers_there, flow, waiting, crossed_here, crossed_there]
            properties:
              kind: {type: string, description: "queue, stream, topic, group, shovel, temporary or conflict"}
              name: {type: string}
              consumers_here: {type: integer, format: int64}
              consumers_there: {type: integer, format: int64}
              flow: {type: string, description: "here, there, or empty if nothing crosses"}
              waiting: {type: integer, format: int64, description: The messages that have yet to cross.}
              crossed_here: {type: integer, format: int64}
              crossed_there: {type: integer, format: int64}
              trouble: {type: string}
              verdict: {type: string, enum: [may move, has moved, must wait], description: The row of the temporary queues has none.}
              reason: {type: string, description: "Why it must wait, and what to do."}
              rollback_verdict: {type: string, enum: [may move, has moved, must wait], description: Replaces the verdict for a rollback.}
              rollback_reason: {type: string}
              source_published_ms: {type: integer, format: int64, description: When a new message was last noticed at the source.}
              subscribed: {type: array, items: {type: string}, description: A group's subscriptions in which it has no committed offsets.}
              id: {type: string, description: That of the topic's ImportState.}
              lost:
                type: array
                description: What a side has removed before it crossed.
                items:
                  type: object
                  required: [what]
                  properties:
                    what: {type: string}
                    keeps_keys: {type: boolean, description: Keys that were deleted at the source may live on.}
        more_rows: {type: integer}
        inventory: {type: boolean, description: The importer and the node support omissions and rollback verdicts.}
        omitted:
          type: array
          description: The source's objects that this importer does not migrate.
          items:
            type: object
            required: [kind, vhost, name, reason]
            properties:
              kind: {type: string, description: "vhost, queue, stream, topic or group"}
              vhost: {type: string}
              name: {type: string}
              reason: {type: string}
              excluded: {type: boolean, description: The operator's flags exclude it.}
        more_omitted: {type: integer}
        exchanges: {type: array, description: "The verdicts for publishers, with the fields of rows.", items: {type: object, additionalProperties: true}}
        clients:
          type: array
          description: At the old broker.
          items:
            type: object
            required: [name, user, host, connections]
            properties:
              name: {type: string}
              user: {type: string}
              host: {type: string}
              connections: {type: integer}
        more_clients: {type: integer}
    ImportState:
      type: object
      required: [name, source, ends, records, finished]
      properties:
        name: {type: string}
        source: {type: string}
        starts: {type: array, items: {type: integer, format: int64}, description: "The first record of each partition, or else its end."}
        ends: {type: array, items: {type: integer, format: int64}, description: The next offset of each partition.}
        keeps_sections: {type: boolean, description: The node can import messages of AMQP 1.0.}
        records: {type: integer, format: int64}
        finished: {type: boolean}
        warnings: {type: array, items: {type: string}}
        back: {type: array, items: {type: object, nullable: true, additionalProperties: true}, description: How far each partition has flowed back to Kafka.}
        heads: {type: array, items: {type: integer, format: int64}, description: The present end of each partition of a finished topic.}
        deletes: {type: boolean, description: An acknowledgement deletes its record.}
        id: {type: string, description: Tells the topic from an earlier one of its name.}
        created_ms: {type: integer, format: int64}
        written_ms: {type: array, items: {type: integer, format: int64}, description: "The time of the last record in each partition of a compacted topic, or 0."}
    ReadRight:
      type: object
      required: [user, vhost, kind, name]
      properties:
        user: {type: string}
        vhost: {type: string}
        kind: {type: string, enum: [topic, group]}
        name: {type: string}
    WriteRight:
      type: object
      required: [user, vhost, queue]
      properties:
        user: {type: string}
        vhost: {type: string}
        queue: {type: string}
    Imported:
      type: object
      required: [imported, warnings]
      properties:
        imported: {type: integer, format: int64}
        warnings: {type: array, items: {type: string}}
        file_warnings: {type: array, items: {type: string}, description: Of an ACL file. The warnings without that of unknown users.}
        unknown_users: {type: integer, format: int64, description: Of an ACL file. How many of its users do not exist yet.}
    RetainedStored:
      type: object
      required: [warnings]
      properties:
        warnings: {type: array, items: {type: string}, description: One for each message that was left out.}
        left:
          type: array
          items: {type: object, required: [object, reason], properties: {object: {type: string}, reason: {type: string}}}
    Page:
      type: object
      required: [page, page_size, page_count, item_count, filtered_count, total_count]
      properties:
        page: {type: integer, format: int64}
        page_size: {type: integer, format: int64}
        page_count: {type: integer, format: int64}
        item_count: {type: integer, format: int64}
        filtered_count: {type: integer, format: int64}
        total_count: {type: integer, format: int64}
