"""Snowflake: ask k random replicas for their colour, and decide after beta majorities in a row."""

from quorbit.protocol import BftParameters, Measured, Message, ProtocolFacts, Recovered, Replica, Send, SetTimer


class Query(Message, frozen=True, array_like=True, tag=True):
    asked_ns: int


class Answer(Message, frozen=True, array_like=True, tag=True):
    asked_ns: int
    colour: int


class Snowflake(Replica):
    facts = ProtocolFacts(name="snowflake", chainless=True)
    messages = (Query, Answer)

    class Parameters(BftParameters, frozen=True):
        k: int = 5
        """Number of replicas that a poll asks."""
        alpha: int = 4
        """Number of equal answers that make a majority."""
        beta: int = 8
        """Number of majorities in a row that decide."""

    def on_start(self, recovered: Recovered) -> None:
        self.colour, self.streak = self.me % 2, 0
        self.emit(Measured("colour", self.colour))
        self.poll()

    def poll(self) -> None:
        self.asked_ns = self.now_ns
        self.answers: list[int] = []
        others = [each for each in range(self.committee.n) if each != self.me]
        self.emit(*(Send(other, Query(self.asked_ns)) for other in self.random.sample(others, self.parameters.k)))
        self.emit(SetTimer("poll", 2 * self.delta_ns))  # a replica that is down never answers

    def on_message(self, sender: int, message: Message) -> None:
        if isinstance(message, Query):
            self.emit(Send(sender, Answer(message.asked_ns, self.colour)))
        elif isinstance(message, Answer) and message.asked_ns == self.asked_ns:
            self.answers.append(message.colour)
            if len(self.answers) == self.parameters.k:
                self.end_poll()

    def on_timer(self, timer: str) -> None:
        self.end_poll()

    def end_poll(self) -> None:
        if self.streak == self.parameters.beta:
            return
        if self.answers.count(1 - self.colour) >= self.parameters.alpha:
            self.colour, self.streak = 1 - self.colour, 0
            self.emit(Measured("colour", self.colour))
        self.streak = self.streak + 1 if self.answers.count(self.colour) >= self.parameters.alpha else 0
        if self.streak == self.parameters.beta:
            self.finish()
        else:
            self.poll()
