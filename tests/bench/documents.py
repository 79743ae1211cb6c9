"""Generates JSON documents like those that a web shop caches: orders with their customers and products.

Compression must not look better than it is in production. The field names repeat, but identifiers, times, prices and
names are random, and the text comes from a large vocabulary.
"""
import datetime
import itertools
import json
import random
import uuid

N_WORDS = 5000
SYLLABLES = [a + b + c for a in "bcdfghklmnprstvw" for b in "aeiou" for c in ("", "", "n", "r", "s", "t", "l")]


class Generator:
    def __init__(self):
        self.rng = random.Random(1)
        self.words = ["".join(self.rng.choices(SYLLABLES, k=self.rng.randint(1, 3))) for _ in range(N_WORDS)]
        self.weights = list(itertools.accumulate(1 / rank for rank in range(1, N_WORDS + 1)))  # This is Zipf's law.

    def text(self, fewest, most):
        return " ".join(self.rng.choices(self.words, cum_weights=self.weights, k=self.rng.randint(fewest, most)))

    def name(self):
        return self.rng.choice(self.words)

    def identifier(self):
        return str(uuid.UUID(int=self.rng.getrandbits(128), version=4))

    def time(self):
        moment = datetime.datetime(2025, 1, 1) + datetime.timedelta(seconds=self.rng.randrange(5 * 10 ** 7))
        return moment.isoformat() + "Z"

    def product(self):
        rng = self.rng
        return {"product_id": rng.randrange(10 ** 7), "sku": f"{self.name()[:3].upper()}-{rng.randrange(10 ** 6):06}",
                "title": self.text(2, 6).title(), "description": self.text(5, 20), "quantity": rng.randint(1, 4),
                "price": {"amount": rng.randrange(99, 30000) / 100, "currency": "EUR"},
                "image_url": f"https://images.example.com/products/{rng.getrandbits(64):016x}.jpg",
                "tags": self.text(1, 4).split(), "in_stock": rng.random() < .9, "updated_at": self.time()}

    def order(self):
        rng, first, last = self.rng, self.name(), self.name()
        return {"id": self.identifier(), "created_at": self.time(), "updated_at": self.time(),
                "status": rng.choice(["pending", "paid", "shipped", "delivered", "returned"]),
                "customer": {"id": self.identifier(), "name": f"{first} {last}".title(),
                             "email": f"{first}.{last}@example.com", "phone": f"+49{rng.randrange(10 ** 10):010}"},
                "shipping_address": {"street": f"{self.name().title()} Street {rng.randint(1, 200)}",
                                     "city": self.name().title(), "postal_code": f"{rng.randrange(10 ** 5):05}",
                                     "country": rng.choice(["DE", "FR", "NL", "PL", "ES"])},
                "items": [self.product() for _ in range(rng.randint(1, 8))],
                "note": self.text(3, 15) if rng.random() < .2 else None}


def orders(n):
    """Returns n different documents without line breaks. They are the same in every run."""
    generator = Generator()
    return [json.dumps(generator.order(), separators=(",", ":")) for _ in range(n)]
